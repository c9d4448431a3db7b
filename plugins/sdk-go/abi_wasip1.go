// The functions of the contract, in the canonical ABI of the component model. The command levada/build gives them their types.

package levada

import (
	"errors"
	"structs"
	"unsafe"
)

//go:wasmimport levada:plugin/host@0.1.0 log
//go:noescape
func hostLog(level uint32, message string)

//go:wasmimport levada:plugin/host@0.1.0 counter
//go:noescape
func hostCounter(name string, delta uint64)

// returnArea has the result of a call: the case of each variant, and the address and length of each list or string.
type returnArea struct {
	_     structs.HostLayout
	words [6]uint32
}

// The cases of the contract's variants.
const (
	resultOk         = 0
	resultError      = 1
	faultUnsupported = 0
	faultFailed      = 1
	verdictsEach     = 1
)

// The collector does not see the addresses that the broker has. These variables keep their memory alive until the next call.
var (
	input    []byte
	returned []byte
	area     returnArea
)

// allocate returns the memory for the one list or string that a call has. The memory is new, so the author may keep parts of a record.
//
// The component model forbids calls of the broker here. The collector may still run, because its clock is a part of the module.
//
//go:wasmexport cabi_realloc
func allocate(_, _, _, size uint32) unsafe.Pointer {
	input = make([]byte, size)
	return unsafe.Pointer(unsafe.SliceData(input))
}

//go:wasmexport describe
func exportDescribe() *returnArea {
	var hasSchema uint32
	if exported.config.Schema != "" {
		hasSchema = 1
	}
	respond([]byte(exported.config.Schema), layoutVersion, uint32(exported.fields), hasSchema)
	area.words[5] = exported.stateVersion
	return &area
}

//go:wasmexport init
func exportInit(_, _ uint32) *returnArea {
	if err := exported.configure(input); err != nil {
		return respond([]byte(validText(err.Error())), resultError)
	}
	return respond(nil, resultOk)
}

//go:wasmexport transform
func exportTransform(_, _ uint32) *returnArea {
	verdicts, err := exported.transformBatch(input)
	if err != nil {
		return fail(err)
	}
	return respond(verdicts, resultOk, verdictsEach)
}

//go:wasmexport handle
func exportHandle(_, _ uint32, timeMs int64, seed uint64) *returnArea {
	results, err := exported.handleEvents(input, Call{timeMs, seed})
	if err != nil {
		return fail(err)
	}
	return respond(results, resultOk)
}

//go:wasmexport migrate
func exportMigrate(fromVersion, _, _ uint32) *returnArea {
	states, err := exported.migrateStates(fromVersion, input)
	if errors.Is(err, errors.ErrUnsupported) {
		return respond(nil, resultError, faultUnsupported)
	}
	if err != nil {
		return fail(err)
	}
	return respond(states, resultOk)
}

func fail(err error) *returnArea {
	return respond([]byte(validText(err.Error())), resultError, faultFailed)
}

// respond ends a call. Its result is the first words, and then the address and the length of the bytes.
func respond(bytes []byte, first ...uint32) *returnArea {
	flushStreams()
	returned = bytes
	at := copy(area.words[:], first)
	area.words[at] = uint32(uintptr(unsafe.Pointer(unsafe.SliceData(bytes))))
	area.words[at+1] = uint32(len(bytes))
	return &area
}
