package breakerd

import (
	"cmp"
	"reflect"
	"slices"
)

// mongoMistakes are the fixed texts with which MongoDB's driver refuses its arguments.
var mongoMistakes = []string{
	`document is nil`, `must provide at least one element in input slice`, `the provided hex string is not a valid ObjectID`,
	`update document must (have at least one element|contain key beginning with '\$')`,
	`replacement document cannot contain keys beginning with '\$'`,
}

// mongoCode returns the code of a MongoDB server: that of the command, of the first write error, or of the write concern.
// It is zero for any other error, including those of the network.
func mongoCode(cause error) int64 {
	if _, ok := cause.(interface{ HasErrorLabel(string) bool }); !ok && typeName(cause) != "mongo.ClientBulkWriteException" {
		return 0
	}
	code := firstCode(reflect.ValueOf(cause))
	for _, name := range []string{"WriteError", "WriteErrors", "WriteConcernError", "WriteConcernErrors"} {
		code = cmp.Or(code, firstCode(field(cause, name)))
	}
	return code
}

// firstCode reads the Code of an error, or of the first one in a slice or in a map by index.
func firstCode(value reflect.Value) int64 {
	switch value = reflect.Indirect(value); {
	case value.Kind() == reflect.Struct && value.FieldByName("Code").CanInt():
		return value.FieldByName("Code").Int()
	case value.Kind() == reflect.Slice && value.Len() > 0:
		return firstCode(value.Index(0))
	case value.Kind() == reflect.Map && value.Len() > 0:
		first := slices.MinFunc(value.MapKeys(), func(a, b reflect.Value) int { return cmp.Compare(a.Int(), b.Int()) })
		return firstCode(value.MapIndex(first))
	default:
		return 0
	}
}
