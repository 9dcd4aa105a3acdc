package gormtx

import (
	"reflect"
	"slices"

	"gorm.io/gorm"
	"gorm.io/gorm/schema"
)

// If these functions miss an association, its write has no savepoint. A failure then aborts the handler's
// transaction, so half of a write never commits.

func associationsOf(s *schema.Schema) []*schema.Relationship {
	r := &s.Relationships
	return slices.Concat(r.BelongsTo, r.HasOne, r.HasMany, r.Many2Many)
}

// deletesAssociation reports whether a Delete may take several statements. GORM deletes only selected associations.
func deletesAssociation(stmt *gorm.Statement) bool {
	return len(stmt.Selects) > 0 && len(associationsOf(stmt.Schema)) > 0
}

// savesAssociation reports whether a Create or Update may take several statements.
func savesAssociation(stmt *gorm.Statement) bool {
	return slices.ContainsFunc(associationsOf(stmt.Schema), func(r *schema.Relationship) bool {
		return holds(stmt, reflect.ValueOf(stmt.Model), r) || holds(stmt, reflect.ValueOf(stmt.Dest), r)
	})
}

// holds reports whether v, which is a model, a map of columns or a list of either, has a value for the association r.
func holds(stmt *gorm.Statement, v reflect.Value, r *schema.Relationship) bool {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return holds(stmt, v.Elem(), r)
	case reflect.Slice, reflect.Array:
		for _, element := range v.Seq2() {
			if holds(stmt, element, r) {
				return true
			}
		}
	case reflect.Map:
		columns, _ := reflect.TypeAssert[map[string]any](v)
		_, named := columns[r.Name]
		return named
	case reflect.Struct:
		if v.Type() == stmt.Schema.ModelType {
			_, zero := r.Field.ValueOf(stmt.Context, v)
			return !zero
		}
	}
	return false
}
