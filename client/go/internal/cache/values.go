package cache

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
	ErrOneShot  = errors.New("it can be read only once; return its content instead")
	errTooLarge = errors.New("it is cyclic or too large to copy")
)

// Sizer estimates the size of a value. If it finds no error, unshare can copy the value.
type Sizer struct {
	Bytes, BytesMax int64
	Err             error
}

func (s *Sizer) Add(value reflect.Value, depth int) {
	switch kind := value.Kind(); {
	case s.Err != nil:
	case depth > depthMax || s.Bytes > s.BytesMax:
		s.Err = errTooLarge
	case !value.IsValid():
		s.Bytes += 8 // A nil pointer.
	case value.CanInterface() && IsOneShot(value):
		s.Err = ErrOneShot
	case kind == reflect.String:
		s.Bytes += int64(value.Len())
	case kind == reflect.Slice && (isNumber(value.Type().Elem()) || !value.CanInterface()):
		s.Bytes += int64(value.Len()) * int64(value.Type().Elem().Size())
	case kind == reflect.Struct:
		for i := range value.NumField() {
			s.Add(value.Field(i), depth+1)
		}
	case !value.CanInterface():
		// What an unexported field points to may belong to others, who may be changing it.
		s.Bytes += int64(value.Type().Size())
	case kind == reflect.Pointer || kind == reflect.Interface:
		s.Add(value.Elem(), depth+1)
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range value.Len() {
			s.Add(value.Index(i), depth+1)
		}
	case kind == reflect.Map:
		for entries := value.MapRange(); entries.Next(); {
			s.Add(entries.Key(), depth+1)
			s.Add(entries.Value(), depth+1)
		}
	default:
		s.Bytes += int64(value.Type().Size())
	}
}

// Unshare replaces what a variable refers to by copies.
func Unshare(variable reflect.Value) {
	switch kind := variable.Kind(); {
	case kind == reflect.Struct:
		for i := range variable.NumField() {
			Unshare(variable.Field(i))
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
			Unshare(variable.Index(i))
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
	Unshare(variable)
	return variable
}

func IsOneShot(value reflect.Value) bool {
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
