// The grammar of JSON (RFC 8259), to find a part of a text without parsing the rest into memory.
//
// Each function skipX gets the position of an X, and returns the position after it. After an error it returns a position beyond the
// text, where all further functions fail too.

package levada

import (
	"math"
	"math/bits"
	"strings"
)

const invalid = math.MaxInt / 2

// each visits the members of an object, or the items of an array with an empty name. A name has its quotes. The result tells whether the
// whole value is a valid object or array.
func (v Value) each(visit func(name, item Value)) bool {
	at := skipSpace(v, 0)
	closer := closerOf(byteAt(v, at))
	if closer == 0 {
		return false
	}
	at = skipSpace(v, at+1)
	for hasMore := byteAt(v, at) != closer; hasMore; {
		nameStart := at
		nameEnd := at
		if closer == '}' {
			nameEnd = skipString(v, at)
			at = skipColon(v, nameEnd)
		}
		end := skipValue(v, at)
		if end > len(v) {
			return false
		}
		visit(v[nameStart:nameEnd], v[at:end:end])
		at = skipSpace(v, end)
		if hasMore = byteAt(v, at) == ','; hasMore {
			at = skipSpace(v, at+1)
		}
	}
	return byteAt(v, at) == closer && skipSpace(v, at+1) == len(v)
}

// skipValue is a loop without recursion, so that no depth of nesting exhausts the stack.
func skipValue(text []byte, at int) int {
	closers := make([]byte, 0, 16)
	for at < len(text) {
		switch first := text[at]; first {
		case '"':
			at = skipString(text, at)
		case '{', '[':
			at = skipSpace(text, at+1)
			if byteAt(text, at) != closerOf(first) {
				closers = append(closers, closerOf(first))
				at = skipToItem(text, at, closerOf(first))
				continue
			}
			at++
		case 't':
			at = skipWord(text, at, "true")
		case 'f':
			at = skipWord(text, at, "false")
		case 'n':
			at = skipWord(text, at, "null")
		default:
			at = skipNumber(text, at)
		}
		for len(closers) > 0 {
			at = skipSpace(text, at)
			if byteAt(text, at) != closers[len(closers)-1] {
				break
			}
			closers = closers[:len(closers)-1]
			at++
		}
		if len(closers) == 0 {
			return at
		}
		if byteAt(text, at) != ',' {
			break
		}
		at = skipToItem(text, skipSpace(text, at+1), closers[len(closers)-1])
	}
	return invalid
}

// skipToItem skips the name and the colon before a value of an object, and nothing in an array.
func skipToItem(text []byte, at int, closer byte) int {
	if closer == ']' {
		return at
	}
	return skipColon(text, skipString(text, at))
}

func skipColon(text []byte, at int) int {
	at = skipSpace(text, at)
	if byteAt(text, at) != ':' {
		return invalid
	}
	return skipSpace(text, at+1)
}

func skipString(text []byte, at int) int {
	if byteAt(text, at) != '"' {
		return invalid
	}
	for at++; at < len(text); {
		// Loops are slow in the WebAssembly of Go, so one turn tests eight bytes for a quote, a backslash and a control character.
		if at+8 <= len(text) {
			const ones = 0x0101010101010101
			word := le.Uint64(text[at:])
			special := ((word ^ ones*'"' - ones) | (word ^ ones*'\\' - ones) | (word - ones*' ')) &^ word & (ones * 0x80)
			at += bits.TrailingZeros64(special) >> 3
			if special == 0 {
				continue
			}
		}
		switch next := text[at]; {
		case next == '"':
			return at + 1
		case next == '\\':
			at = skipEscape(text, at)
		case next < ' ':
			return invalid
		default:
			at++
		}
	}
	return invalid
}

func skipEscape(text []byte, at int) int {
	if strings.IndexByte(`"\/bfnrt`, byteAt(text, at+1)) >= 0 {
		return at + 2
	}
	if byteAt(text, at+1) != 'u' {
		return invalid
	}
	for digit := range 4 {
		if strings.IndexByte("0123456789abcdefABCDEF", byteAt(text, at+2+digit)) < 0 {
			return invalid
		}
	}
	return at + 6
}

func skipNumber(text []byte, at int) int {
	if byteAt(text, at) == '-' {
		at++
	}
	if byteAt(text, at) == '0' {
		at++
	} else {
		at = skipDigits(text, at)
	}
	if byteAt(text, at) == '.' {
		at = skipDigits(text, at+1)
	}
	if next := byteAt(text, at); next == 'e' || next == 'E' {
		at++
		if sign := byteAt(text, at); sign == '+' || sign == '-' {
			at++
		}
		at = skipDigits(text, at)
	}
	return at
}

func skipDigits(text []byte, start int) int {
	at := start
	for byteAt(text, at)-'0' <= 9 {
		at++
	}
	if at == start {
		return invalid
	}
	return at
}

func skipWord(text []byte, at int, word string) int {
	if end := at + len(word); end <= len(text) && string(text[at:end]) == word {
		return end
	}
	return invalid
}

func skipSpace(text []byte, at int) int {
	const spaces = 1<<' ' | 1<<'\t' | 1<<'\n' | 1<<'\r'
	for at < len(text) && text[at] <= ' ' && uint64(spaces)>>text[at]&1 != 0 {
		at++
	}
	return at
}

// closerOf returns the bracket that ends an object or an array, or 0 for any other first byte.
func closerOf(first byte) byte {
	switch first {
	case '{':
		return '}'
	case '[':
		return ']'
	}
	return 0
}

// byteAt returns 0 beyond the text. No valid JSON has that byte.
func byteAt(text []byte, at int) byte {
	if uint(at) < uint(len(text)) {
		return text[at]
	}
	return 0
}
