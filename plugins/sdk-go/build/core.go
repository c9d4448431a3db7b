// The three core modules of a component: Go's program, a shim that provides its imports, and a module that starts it.
//
// The imports need the program's memory or its own exports, which exist only after the program is linked. So the shim calls through
// a table, and the starter fills the table.

package main

import (
	"strconv"
)

const (
	corePreamble = "\x00asm\x01\x00\x00\x00"

	typeSection     = 1
	importSection   = 2
	functionSection = 3
	tableSection    = 4
	exportSection   = 7
	startSection    = 8
	elementSection  = 9
	codeSection     = 10

	coreFunction = 0
	coreTable    = 1
	coreMemory   = 2

	funcref = 0x70

	unreachable  = 0x00
	end          = 0x0b
	callIndirect = 0x11
	localGet     = 0x20
	i32Const     = 0x41

	// The error of WASI for a file that is not open.
	badFile = 8
)

// program is the core module that Go has compiled.
type program struct {
	// In these bytes, each import has its index as its name. Go imports some functions twice, which a component does not allow.
	bytes   []byte
	types   []signature
	imports []coreImport
	exports map[string]bool
}

// signature has a byte for each parameter and for each result.
type signature struct{ parameters, results string }

type coreImport struct {
	module, name string
	typeIndex    int
}

func parseCore(compiled []byte) *program {
	p := &program{bytes: []byte(corePreamble), exports: map[string]bool{}}
	for file := reader(compiled[len(corePreamble):]); len(file) > 0; {
		id := file.number()
		content := file.bytes()
		kept := []byte(content)
		switch id {
		case typeSection:
			for range content.number() {
				content.number()
				p.types = append(p.types, signature{string(content.bytes()), string(content.bytes())})
			}
		case importSection:
			var renamed list
			for index := range content.number() {
				imported := coreImport{module: string(content.bytes()), name: string(content.bytes())}
				// Go imports only functions.
				content.number()
				imported.typeIndex = content.number()
				p.imports = append(p.imports, imported)
				renamed = append(renamed, encode("", strconv.Itoa(index), coreFunction, imported.typeIndex))
			}
			kept = encode(renamed)
		case exportSection:
			for range content.number() {
				p.exports[string(content.bytes())] = true
				content.number()
				content.number()
			}
		}
		p.bytes = append(p.bytes, section(id, kept)...)
	}
	return p
}

// shim returns a module that exports a function for each import. Those with an index in linked call the table, in that order.
func (p *program) shim(linked []int) []byte {
	slots := map[int]int{}
	for slot, index := range linked {
		slots[index] = slot
	}
	var functions, bodies list
	exports := list{encode("table", coreTable, 0)}
	for index, imported := range p.imports {
		signature := p.types[imported.typeIndex]
		var code []byte
		if slot, isLinked := slots[index]; isLinked {
			for parameter := range len(signature.parameters) {
				code = encode(code, localGet, parameter)
			}
			// A constant is signed, so this holds for up to 64 slots. The SDK has a dozen.
			code = encode(code, i32Const, slot, callIndirect, imported.typeIndex, 0)
		} else if signature.results == "" {
			// Only proc_exit has no result.
			code = encode(unreachable)
		} else {
			code = encode(i32Const, badFile)
		}
		functions = append(functions, imported.typeIndex)
		exports = append(exports, encode(strconv.Itoa(index), coreFunction, index))
		bodies = append(bodies, string(encode(list{}, code, end)))
	}
	return encode([]byte(corePreamble), section(typeSection, p.typeList()), section(functionSection, functions),
		section(tableSection, list{encode(funcref, 0, len(linked))}), section(exportSection, exports), section(codeSection, bodies))
}

// starter returns a module that puts its imported functions into the shim's table, and then calls the import _initialize.
func (p *program) starter(linked []int) []byte {
	imports := list{encode("", "table", coreTable, funcref, 0, len(linked))}
	var elements list
	for slot, index := range linked {
		imports = append(imports, encode("", strconv.Itoa(index), coreFunction, p.imports[index].typeIndex))
		elements = append(elements, slot)
	}
	imports = append(imports, encode("", "_initialize", coreFunction, len(p.types)))
	return encode([]byte(corePreamble), section(typeSection, append(p.typeList(), signature{}.encode())), section(importSection, imports),
		section(startSection, len(linked)), section(elementSection, list{encode(0, i32Const, 0, end, elements)}))
}

func (p *program) typeList() (types list) {
	for _, signature := range p.types {
		types = append(types, signature.encode())
	}
	return types
}

func (s signature) encode() []byte {
	return encode(0x60, s.parameters, s.results)
}
