package validate

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"
)

type validator struct{ err error }

func (v *validator) Validate() error { return v.err }

func TestErrorsNameEveryInvalidField(t *testing.T) {
	v := Errors{Prefix: "Config."}
	v.NotNegative("Zero", 0)
	v.Optional("Unset", nil)
	v.Required("Valid", &validator{})
	require.NoError(t, v.Err())

	v.NotNegative("A", -1)
	v.Required("B", (*validator)(nil))
	v.Required("C", &validator{io.EOF})
	v.Optional("D", (func())(nil))
	require.ErrorIs(t, v.Err(), io.EOF)
	require.EqualError(t, v.Err(), `Config.A: must not be negative
Config.B: is required, and is nil
Config.C: EOF
Config.D: holds a nil func(): leave the field unset, or set a value`)
}
