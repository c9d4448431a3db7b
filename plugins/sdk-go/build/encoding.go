// The binary format of WebAssembly, which core modules and components share.

package main

import "encoding/binary"

// encode joins parts: an int as LEB128, a string with its length, a list with its count, and bytes as they are. All codes of the
// format are below 128, so they can be written as ints.
func encode(parts ...any) (bytes []byte) {
	for _, part := range parts {
		switch part := part.(type) {
		case int:
			bytes = binary.AppendUvarint(bytes, uint64(part))
		case string:
			bytes = append(binary.AppendUvarint(bytes, uint64(len(part))), part...)
		case list:
			bytes = append(binary.AppendUvarint(bytes, uint64(len(part))), encode(part...)...)
		default:
			bytes = append(bytes, part.([]byte)...)
		}
	}
	return bytes
}

type list []any

func section(id int, content ...any) []byte {
	return encode(id, string(encode(content...)))
}

// reader has the rest of a file that Go's linker has written.
type reader []byte

func (r *reader) number() int {
	number, size := binary.Uvarint(*r)
	*r = (*r)[size:]
	return int(number)
}

// bytes reads a length, and so many bytes.
func (r *reader) bytes() reader {
	length := r.number()
	bytes := (*r)[:length]
	*r = (*r)[length:]
	return bytes
}
