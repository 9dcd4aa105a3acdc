package rabbitmq

import (
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestURLLists(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]int{
		"amqp://user:a,b;c@a/x,y":            1,
		"amqp://a,amqps://b:1,AMQP://[::1]/": 3,
		"amqp://a/shop; amqp://b/shop,":      2,
		" amqp://a/shop\r\n":                 1,
		"\n  amqp://a,\n  amqp://b\n":        2,
		",amqp://a":                          1,
		"amqp://a\namqp://b\n":               2,
	} {
		nodes, err := parseNodes(Config{URL: list})
		require.NoError(t, err, list)
		require.Len(t, nodes, want, list)
	}
	for list, want := range map[string]string{
		"amqp://user:secret@a:5672,b:5672/shop": "give each node a complete URL",
		"amqp://a,amqp://b/shop":                "must have the same one",
		"amqp://a/,ampq://user:secret@b/":       "amqp or amqps (URL 2 of 2)",
	} {
		_, err := parseNodes(Config{URL: list})
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func FuzzParseNodes(f *testing.F) {
	f.Add("secret")
	f.Add(",amqp://a@b; c://")
	f.Fuzz(func(t *testing.T, text string) {
		nodes, err := parseNodes(Config{URL: text})
		require.Equal(t, err == nil, len(nodes) > 0)

		u := url.URL{Scheme: "amqp", User: url.UserPassword("user", text), Host: "a"}
		nodes, err = parseNodes(Config{URL: u.String() + "," + u.String()})
		require.NoError(t, err)
		require.Len(t, nodes, 2)
		require.Equal(t, text, nodes[1].uri.Password)
	})
}

func TestPasswordIsNotShownAsTheScheme(t *testing.T) {
	t.Parallel()
	_, err := parseURL("guest:secret://rest@127.0.0.1")
	require.ErrorContains(t, err, "has no scheme")
	require.NotContains(t, err.Error(), "secret")
}
