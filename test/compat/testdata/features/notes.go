package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/ackafter/ackafter/steps"
)

func init() { parts["notes"] = app.notes }

// notes leaves two steps with an unknown outcome. An operator then enters results that omit a field.
func (a app) notes(ctx context.Context) {
	store := must(steps.New(a.pool, steps.Config{Schema: a.schema}))
	defer store.Close()
	type receipt struct {
		ID     string
		Amount int
		Fee    int
	}
	for _, id := range []string{"plain", "strict"} {
		r, err := steps.Do(ctx, store.Of("notes", id), "charge", func(context.Context, string) (receipt, error) {
			fmt.Println("provider called for", id)
			return receipt{}, io.EOF
		}, steps.WithoutKeys())
		if err != nil && strings.Contains(err.Error(), "lacks the fields") {
			fmt.Println(id, "is refused")
			continue
		}
		fmt.Println(id, r.ID, err)
	}
}
