// Values as JSON. Not here: the grammar of JSON (scan.go).

package levada

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"unicode/utf8"
)

// Value has the bytes of a record's value, or of a part of it. The bytes can be anything, and the methods read them as JSON.
// Nil is a tombstone or an absent member, and differs from the JSON text null.
type Value []byte

// Get returns the JSON text of a member, such as Get("user", "id") for 7 in {"user":{"id":7}}. It returns nil if the member is absent,
// or if the value is not JSON. Of several members with one name, the last one counts.
//
// For a few members, Get is faster than [Value.Decode].
func (v Value) Get(path ...string) Value {
	if len(path) == 0 {
		return v.trimmed()
	}
	for _, wanted := range path {
		var found Value
		isValid := v.each(func(name, member Value) {
			// An escape makes a name longer.
			if len(name) >= len(wanted)+2 && name.isText(wanted) {
				found = member
			}
		})
		if !isValid {
			return nil
		}
		v = found
	}
	return v
}

// Float returns a JSON number, and whether the value is one that a float64 can hold.
func (v Value) Float() (float64, bool) {
	number, err := strconv.ParseFloat(string(v.trimmed()), 64)
	if err != nil {
		return 0, false
	}
	return number, true
}

// Int returns a JSON number with all its digits, and whether the value is an int64 without a fraction or an exponent.
func (v Value) Int() (int64, bool) {
	number, err := strconv.ParseInt(string(v.trimmed()), 10, 64)
	if err != nil {
		return 0, false
	}
	return number, true
}

// Bool returns a JSON boolean, and whether the value is one.
func (v Value) Bool() (value, ok bool) {
	text := string(v.trimmed())
	return text == "true", text == "true" || text == "false"
}

// Text returns a JSON string without its quotes and escapes, and whether the value is one.
func (v Value) Text() (string, bool) {
	v = v.trimmed()
	if byteAt(v, 0) != '"' {
		return "", false
	}
	if bytes.IndexByte(v, '\\') < 0 && utf8.Valid(v) {
		return string(v[1 : len(v)-1]), true
	}
	var text string
	err := json.Unmarshal(v, &text)
	return text, err == nil
}

// Decode works as json.Unmarshal, except that a number in a target of the type any becomes a json.Number, and keeps all its digits.
// After an error, the target may have changed.
func (v Value) Decode(target any) error {
	if v.decodePlain(target) {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(v))
	decoder.UseNumber()
	switch err := decoder.Decode(target); {
	case err == io.EOF:
		return errors.New("the value is absent or empty")
	case err == nil && skipSpace(v, int(decoder.InputOffset())) != len(v):
		return errors.New("the value has more text after its JSON")
	default:
		return err
	}
}

// MarshalJSON lets a value be a part of a state or of an emitted value, as JSON and not as Base64. Nil becomes null.
func (v Value) MarshalJSON() ([]byte, error) {
	return json.RawMessage(v).MarshalJSON()
}

// UnmarshalJSON copies the JSON text.
func (v *Value) UnmarshalJSON(text []byte) error {
	*v = bytes.Clone(text)
	return nil
}

// trimmed returns the JSON text without the spaces around it, or nil if the value is not JSON.
func (v Value) trimmed() Value {
	start := skipSpace(v, 0)
	end := skipValue(v, start)
	if skipSpace(v, end) != len(v) {
		return nil
	}
	return v[start:end:end]
}

// isText compares a valid JSON string with a text.
func (v Value) isText(wanted string) bool {
	inside := v[1 : len(v)-1]
	for at, next := range inside {
		if next == '\\' {
			text, _ := v.Text()
			return text == wanted
		}
		if at == len(wanted) || next != wanted[at] {
			return false
		}
	}
	return len(inside) == len(wanted)
}

// appendJSON works as json.Marshal, but writes <, > and & without escapes, as the other SDKs do.
func appendJSON(text []byte, value any) ([]byte, error) {
	buffer := bytes.NewBuffer(text)
	encoder := json.NewEncoder(buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n")), nil
}
