package jsontype

import (
	"cmp"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// A Field is a field of a struct, with the name of its JSON member.
type Field struct {
	Name   string
	Type   reflect.Type
	Tagged bool // it has a json tag
	Omits  bool // its tag has omitempty or omitzero

	strict bool // its tag has case:strict
	named  bool // its tag has a name
	depth  int  // the number of structs that it was promoted from
}

// A Struct describes the JSON object of a struct type. It is shared, and must not be modified.
type Struct struct {
	// Fields are the fields that JSON reads and writes, with the promoted ones last.
	Fields []Field
	// Conflict is a name that several embedded structs have, so that JSON drops at least one field, or "".
	Conflict string

	promoting []int // see Promotes
	fallbacks []int // see IsFallback
}

// Index returns the position in Fields of the field that is filled from a member, or -1. The option case:ignore
// changes nothing: unlike encoding/json/v2, encoding/json still compares separators.
func (s *Struct) Index(member string) int {
	if i := slices.IndexFunc(s.Fields, func(f Field) bool { return f.Name == member }); i >= 0 {
		return i
	}
	return slices.IndexFunc(s.Fields, func(f Field) bool { return !f.strict && strings.EqualFold(f.Name, member) })
}

// Promotes reports whether the i'th Go field is a struct whose members belong to the outer object.
func (s *Struct) Promotes(i int) bool { return slices.Contains(s.promoting, i) }

// IsFallback reports whether the i'th Go field collects the members that have no field.
func (s *Struct) IsFallback(i int) bool { return slices.Contains(s.fallbacks, i) }

// described maps a reflect.Type to its *Struct. A type never changes, and some callers ask for every message.
var described sync.Map

// Of describes t, which has no fields unless it is a struct.
func Of(t reflect.Type) *Struct {
	if s, ok := described.Load(t); ok {
		return s.(*Struct)
	}
	s := new(Struct)
	if t.Kind() == reflect.Struct {
		s.collect(t, nil)
		s.dropHidden()
	}
	described.Store(t, s)
	return s
}

// collect adds the fields of t. outer are the structs that embed t.
func (s *Struct) collect(t reflect.Type, outer []reflect.Type) {
	if slices.Contains(outer, t) {
		return
	}
	for i := range t.NumField() {
		f := t.Field(i)
		direct := directType(f)
		isStruct := direct.Kind() == reflect.Struct
		tag := f.Tag.Get("json")
		name, rest, _ := strings.Cut(tag, ",")
		options := strings.Split(rest, ",")
		embeds := slices.Contains(options, "embed")
		switch {
		case tag == "-" || !isVisible(f):
		case name == "" && isStruct && (f.Anonymous || embeds):
			if outer == nil {
				s.promoting = append(s.promoting, i)
			}
			s.collect(direct, append(outer, t))
		case name == "" && embeds:
			if outer == nil {
				s.fallbacks = append(s.fallbacks, i)
			}
		default:
			s.Fields = append(s.Fields, Field{
				Name:   cmp.Or(name, f.Name),
				Type:   f.Type,
				Tagged: tag != "",
				Omits:  slices.Contains(options, "omitempty") || slices.Contains(options, "omitzero"),
				strict: slices.Contains(options, "case:strict"),
				named:  name != "",
				depth:  len(outer),
			})
		}
	}
}

// directType returns the type of f, without an unnamed pointer.
func directType(f reflect.StructField) reflect.Type {
	if f.Type.Kind() == reflect.Pointer && f.Type.Name() == "" {
		return f.Type.Elem()
	}
	return f.Type
}

// isVisible reports whether JSON can read f, or the fields that f promotes.
func isVisible(f reflect.StructField) bool {
	return f.IsExported() || (f.Anonymous && directType(f).Kind() == reflect.Struct)
}

// dropHidden keeps at most one field of each name: the least nested one, or of several such the only one whose tag has the name.
func (s *Struct) dropHidden() {
	all := s.Fields
	slices.SortStableFunc(all, func(a, b Field) int { return a.depth - b.depth })
	leastNested := map[string][]Field{}
	for _, f := range all {
		if peers := leastNested[f.Name]; len(peers) == 0 || peers[0].depth == f.depth {
			leastNested[f.Name] = append(peers, f)
		}
	}
	s.Fields = nil
	for _, f := range all {
		peers := leastNested[f.Name]
		if f.depth > peers[0].depth {
			continue
		}
		if len(peers) > 1 && f.depth > 0 {
			s.Conflict = f.Name
		}
		if len(peers) == 1 || (f.named && countNamed(peers) == 1) {
			s.Fields = append(s.Fields, f)
		}
	}
}

func countNamed(fields []Field) int {
	n := 0
	for _, f := range fields {
		if f.named {
			n++
		}
	}
	return n
}
