package main

import (
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/ackafter/ackafter/internal/operator"
	"github.com/ackafter/ackafter/internal/util/plaintext"
)

// printer writes aligned text for a terminal and escapes control characters.
type printer struct {
	columns *tabwriter.Writer
	line    operator.CommandLine
}

// row writes cells, aligned with the adjacent rows.
func (t *printer) row(cells ...any) {
	escaped := make([]string, len(cells))
	for i, cell := range cells {
		escaped[i] = plaintext.Line(fmt.Sprint(cell))
	}
	fmt.Fprintln(t.columns, strings.Join(escaped, "\t"))
}

func (t *printer) linef(format string, args ...any) { t.row(fmt.Sprintf(format, args...)) }

// advise is row for the CLI's own text, whose commands it completes. A user's text must stay as it is.
func (t *printer) advise(cells ...string) {
	completed := make([]any, len(cells))
	for i, cell := range cells {
		completed[i] = t.line.Text(cell)
	}
	t.row(completed...)
}

// section writes a title and indents content, so that it cannot be mistaken for the CLI's own output.
func (t *printer) section(title, content string) {
	t.row()
	t.row(title)
	for line := range strings.Lines(content) {
		t.row("  " + strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "\t", "    "))
	}
}

// table writes a header and one row per item, or the text none if there are no items.
func table[T any](t *printer, items []T, none string, titles []any, cells func(T) []any) {
	if len(items) == 0 {
		t.advise(none)
		return
	}
	t.row(titles...)
	for _, item := range items {
		t.row(cells(item)...)
	}
}

// printReport prints r, unless reading it has failed with err.
func (c *invocation) printReport(r operator.Report, err error) error {
	if err != nil {
		return err
	}
	if r.Truncated && c.json { // a filter such as jq hides the field "truncated"
		defer c.notef("Showing the first %d.", len(r.Rows))
	}
	return c.print(r, func(t *printer) { t.report(r.ForDisplay()) })
}

func (t *printer) report(r operator.Report) {
	var titles []any
	for _, column := range r.Columns {
		titles = append(titles, strings.ToUpper(operator.Heading(column)))
	}
	table(t, r.Rows, r.None, titles, func(row []any) (cells []any) {
		for _, value := range row {
			cells = append(cells, operator.Cell(value))
		}
		return cells
	})
	if r.Truncated {
		t.linef("Showing the first %d.", len(r.Rows))
	}
	if len(r.Rows) > 0 {
		t.row()
		t.advise(r.Advice)
	}
}
