package breakerd

// The default way to measure and copy a result for the cache.

import (
	"errors"
	"io"
	"reflect"

	"example.com/breakerd/internal/base"
)

// depthMax ends the walk through a cyclic value. A level of decoded JSON takes two.
const depthMax = 128

var (
	errOneShot  = errors.New("it can be read only once; return its content instead")
	errTooLarge = errors.New("it is cyclic or too large to copy")
)

// sizer estimates the size of a value. If it finds no error, unshare can copy the value.
type sizer struct {
	bytes, bytesMax int64
	err             error
}

func (s *sizer) add(value reflect.Value, depth int) {
	switch kind := value.Kind(); {
	case s.err != nil:
	case depth > depthMax || s.bytes > s.bytesMax:
		s.err = errTooLarge
	case !value.IsValid():
		s.bytes += 8 // A nil pointer.
	case value.CanInterface() && isOneShot(value):
		s.err = errOneShot
	case kind == reflect.String:
		s.bytes += int64(value.Len())
	case kind == reflect.Slice && (isNumber(value.Type().Elem()) || !value.CanInterface()):
		s.bytes += int64(value.Len()) * int64(value.Type().Elem().Size())
	case kind == reflect.Struct:
		for i := range value.NumField() {
			s.add(value.Field(i), depth+1)
		}
	case !value.CanInterface():
		// What an unexported field points to may belong to others, who may be changing it.
		s.bytes += int64(value.Type().Size())
	case kind == reflect.Pointer || kind == reflect.Interface:
		s.add(value.Elem(), depth+1)
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range value.Len() {
			s.add(value.Index(i), depth+1)
		}
	case kind == reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			s.add(entries.Key(), depth+1)
			s.add(entries.Value(), depth+1)
		}
	default:
		s.bytes += int64(value.Type().Size())
	}
}

// unshare replaces what a variable refers to by copies.
func unshare(variable reflect.Value) {
	switch kind := variable.Kind(); {
	case kind == reflect.Struct:
		for i := range variable.NumField() {
			unshare(variable.Field(i))
		}
	case !variable.CanSet() || variable.IsZero():
	case kind == reflect.Interface:
		variable.Set(copyOf(variable.Elem()))
	case kind == reflect.Pointer && !isOpaque(variable.Type().Elem()):
		variable.Set(copyOf(variable.Elem()).Addr())
	case kind == reflect.Slice:
		variable.Set(reflect.AppendSlice(reflect.MakeSlice(variable.Type(), 0, variable.Len()), variable))
		fallthrough
	case kind == reflect.Array:
		for i := 0; i < variable.Len() && !isNumber(variable.Type().Elem()); i++ {
			unshare(variable.Index(i))
		}
	case kind == reflect.Map:
		copied := reflect.MakeMapWithSize(variable.Type(), variable.Len())
		for entries := variable.MapRange(); entries.Next(); {
			copied.SetMapIndex(entries.Key(), copyOf(entries.Value()))
		}
		variable.Set(copied)
	}
}

func copyOf(value reflect.Value) reflect.Value {
	variable := reflect.New(value.Type()).Elem()
	variable.Set(value)
	unshare(variable)
	return variable
}

func isOneShot(value reflect.Value) bool {
	return value.IsValid() && (base.StaysOpen(value.Type()) || value.Type().Implements(reflect.TypeFor[io.Reader]())) && !value.IsZero()
}

func isNumber(of reflect.Type) bool {
	return of.Kind() >= reflect.Bool && of.Kind() <= reflect.Complex128
}

// isOpaque returns whether a type has unexported fields, such as a mutex, which a copy could break.
func isOpaque(of reflect.Type) bool {
	for i := 0; of.Kind() == reflect.Struct && i < of.NumField(); i++ {
		if !of.Field(i).IsExported() {
			return true
		}
	}
	return false
}
