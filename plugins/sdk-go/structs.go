// A faster way to decode an object into a plain struct, because encoding/json is very slow in WebAssembly. That package still gets all
// unusual types and texts, and reports all errors.

package levada

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"
)

// plainField is a field that encoding/json would fill, with its name in JSON.
type plainField struct {
	name  string
	index int
}

// plainStructs has the result of plainFields for each type. Unit tests may run in parallel.
var plainStructs sync.Map

// decodePlain returns whether it has filled the target as encoding/json would. If not, it may have changed some of the fields.
func (v Value) decodePlain(target any) bool {
	pointer := reflect.ValueOf(target)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() || byteAt(v, 0) != '{' {
		return false
	}
	cached, isCached := plainStructs.Load(pointer.Type())
	if !isCached {
		cached = plainFields(pointer.Type())
		plainStructs.Store(pointer.Type(), cached)
	}
	fields := cached.([]plainField)
	if fields == nil {
		return false
	}
	object := pointer.Elem()
	isDecoded := true
	isValid := v.each(func(quoted, member Value) {
		name := quoted[1 : len(quoted)-1]
		// With other characters, two names can be equal although their lengths differ.
		isDecoded = isDecoded && !slices.ContainsFunc(name, func(next byte) bool { return next == '\\' || next >= utf8.RuneSelf })
		for _, field := range fields {
			if isDecoded && len(name) == len(field.name) && strings.EqualFold(string(name), field.name) {
				isDecoded = member.decodeField(object.Field(field.index).Addr().Interface())
			}
		}
	})
	return isValid && isDecoded
}

func (v Value) decodeField(target any) bool {
	var isDecoded bool
	switch target := target.(type) {
	case *string:
		isDecoded = setFrom(target, v.Text)
	case *bool:
		isDecoded = setFrom(target, v.Bool)
	case *float64:
		isDecoded = setFrom(target, v.Float)
	case *int64:
		isDecoded = setFrom(target, v.Int)
	case *int:
		isDecoded = setFrom(target, func() (int, bool) {
			number, ok := v.Int()
			return int(number), ok && int64(int(number)) == number
		})
	}
	return isDecoded || v.Decode(target) == nil
}

func setFrom[T any](target *T, read func() (T, bool)) bool {
	value, ok := read()
	if ok {
		*target = value
	}
	return ok
}

// plainFields returns the fields of the struct that a pointer points to, or nil if encoding/json has special rules for one of them.
func plainFields(pointer reflect.Type) (fields []plainField) {
	decodesItself := implements[json.Unmarshaler](pointer) || implements[encoding.TextUnmarshaler](pointer)
	if pointer.Elem().Kind() != reflect.Struct || decodesItself {
		return nil
	}
	for field := range pointer.Elem().Fields() {
		name := strings.TrimSuffix(field.Tag.Get("json"), ",omitempty")
		if name == "" {
			name = field.Name
		}
		const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"
		isTaken := slices.ContainsFunc(fields, func(other plainField) bool { return strings.EqualFold(other.name, name) })
		if field.Anonymous || isTaken || strings.Trim(name, letters) != "" {
			return nil
		}
		if field.IsExported() {
			fields = append(fields, plainField{name, field.Index[0]})
		}
	}
	return fields
}

func implements[Interface any](kind reflect.Type) bool {
	return kind.Implements(reflect.TypeFor[Interface]())
}
