package browser

import (
	"testing"

	"github.com/go-rod/rod/lib/input"
	"github.com/stretchr/testify/require"
)

// selection returns an x for each selected row, and a dot for each other one.
func (b *tab) selection() string {
	return b.MustEval(`() => [...document.querySelectorAll("[name=row]")].map((row) => row.checked ? "x" : ".").join("")`).Str()
}

func (b *tab) clickRow(i int) { b.MustElements("[name=row]")[i].MustClick() }

func (b *tab) clickRowWithShift(i int) {
	require.NoError(b.t, b.Keyboard.Press(input.ShiftLeft))
	b.clickRow(i)
	require.NoError(b.t, b.Keyboard.Release(input.ShiftLeft))
}

const buttonsCoverARow = `() => [...document.querySelectorAll(".selection button")].some((button) => {
	const own = button.getBoundingClientRect(), table = document.querySelector("table").getBoundingClientRect();
	return own.bottom > table.top && own.top < table.bottom;
})`

func selectRows(t *testing.T, b *tab) {
	b.Fill("billing", 12, `book payment: there is no account "acct-#"`)
	b.open(b.home + "/messages")
	b.clickRowWithShift(1)
	require.Equal(t, ".x..........", b.selection(), "a range needs two ends")
	b.clickRowWithShift(4)
	require.Equal(t, ".xxxx.......", b.selection())
	b.requireText("#selected", "4 selected")
	require.True(t, b.MustElement("#select-all").MustProperty("indeterminate").Bool())
	require.False(t, b.MustEval(buttonsCoverARow).Bool())
	b.screenshot("range", "light")

	b.MustElement("#select-all").MustClick()
	require.Equal(t, "xxxxxxxxxxxx", b.selection())
	b.MustElement("#select-all").MustClick()
	require.Equal(t, "............", b.selection())
	b.MustElement("#select-all").MustClick()
	b.clickRow(5)
	b.clickRowWithShift(3)
	require.Equal(t, "xxx...xxxxxx", b.selection())
	b.follow("Retry selected")
	b.follow("Retry 9")
	require.Equal(t, 9, b.Due())
}
