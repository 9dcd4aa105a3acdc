package steps

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/handlertx/commandlink"
	"github.com/ackafter/ackafter/internal/restore/replay"
	"github.com/ackafter/ackafter/internal/tables/steprow"
)

func TestWhatRequestsShowAboutACall(t *testing.T) {
	t.Parallel()
	// A letter is a request to that host, in upper case with the key. A dot is a response.
	for requests, want := range map[string]string{
		"":      "",
		"a.":    "sentAny",
		"a":     "mayHaveSent sentAny",
		"A.":    "mayHaveSent sentKey sentAny",
		"a.b.":  "sentAny",
		"a.a.":  "mayHaveSent sentAny mayHaveResent",
		"a.A.":  "mayHaveSent sentKey sentAny",
		"A.A.":  "mayHaveSent sentKey sentAny resent",
		"ab..":  "sentAny",
		"ab.":   "mayHaveSent sentAny resent",
		"a.b":   "mayHaveSent sentAny",
		"ab..c": "mayHaveSent sentAny resent",
	} {
		var seen traffic
		seen.watch(t.Context(), "key")
		for _, event := range strings.Split(requests, "") {
			if event == "." {
				seen.responseBegun()
				continue
			}
			host := strings.ToLower(event)
			seen.requestBegun(host)
			if event != host {
				seen.keyWritten("idempotency-key")
			}
			seen.requestWritten()
		}
		for name, got := range map[string]bool{
			"mayHaveSent": seen.mayHaveSent(), "sentKey": seen.sentKey(), "sentAny": seen.sentAny(),
			"resent": seen.resent(), "mayHaveResent": seen.mayHaveResent(),
		} {
			require.Equal(t, strings.Contains(" "+want+" ", " "+name+" "), got, "%s after %q", name, requests)
		}
	}
}

func TestUsersOfAStep(t *testing.T) {
	t.Parallel()
	type users = []steprow.User
	first, second := steprow.User{Name: "billing", ID: "1"}, steprow.User{Name: "billing", ID: "2"}
	idle, independent := first, first
	idle.Idle = true
	independent.Independent = true
	for name, c := range map[string]struct {
		before users
		add    steprow.User
		after  users
	}{
		"the origin needs no list":        {nil, first, nil},
		"an independent origin needs one": {nil, independent, users{independent}},
		"another message":                 {nil, second, users{first, second}},
		"another consumer":                {nil, steprow.User{Name: "mail", ID: "1"}, users{first, {Name: "mail", ID: "1"}}},
		"another tenant":                  {nil, steprow.User{Name: "billing", ID: "1", Tenant: "t"}, users{first, {Name: "billing", ID: "1", Tenant: "t"}}},
		"the first of the list again":     {users{first, second}, first, users{first, second}},
		"an idle user gets the result":    {users{idle, second}, first, users{first, second}},
		"an idle user stays idle":         {users{idle}, idle, users{idle}},
		"a user does not become idle":     {users{first}, idle, users{first}},
		"a user loses its option":         {users{independent}, first, users{first}},
	} {
		r := row{origin: first, users: append(users(nil), c.before...)}
		require.Equal(t, !reflect.DeepEqual(c.before, c.after), r.addUser(c.add), name)
		require.Equal(t, c.after, r.users, name)
	}

	crowded := row{origin: first}
	for i := range 2 * maxUsers {
		crowded.addUser(steprow.User{Name: "mail", ID: strings.Repeat("i", i+1)})
	}
	require.Equal(t, users{{Many: true}}, crowded.users[maxUsers:])
}

func TestFormsOfResults(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		of       reflect.Type
		shape    string
		nullable bool
	}{
		{reflect.TypeFor[time.Duration](), "int64", false},
		{reflect.TypeFor[*string](), "string", true},
		{reflect.TypeFor[[]int](), "[int]", true},
		{reflect.TypeFor[[]byte](), "[]uint8", true},
		{reflect.TypeFor[[2]int](), "[2]int", false},
		{reflect.TypeFor[map[string]int](), "map[string]int", true},
		{reflect.TypeFor[json.Number](), "json.Number", false},
		{reflect.TypeFor[time.Time](), "time.Time", true},
		{reflect.TypeFor[struct{ A bool }](), `{"A": bool}`, false},
	} {
		require.Equal(t, c.shape, shapeOf(c.of, 3))
		require.Equal(t, c.nullable, isNullable(c.of), c.of)
	}
}

func TestRefusalOfAnEarlierMessage(t *testing.T) {
	t.Parallel()
	refusedAt := time.Now()
	soon, later := refusedAt.Add(refusalAge), refusedAt.Add(refusalAge+time.Second)
	replayed := replay.With(t.Context(), replay.Message{Time: refusedAt})
	for name, c := range map[string]struct {
		ctx         context.Context
		sentAt, now time.Time
		want        bool
	}{
		"a later message":               {t.Context(), later, later, true},
		"a late retry of its own":       {t.Context(), soon, later, false},
		"a sender whose clock is ahead": {t.Context(), later, soon, false},
		"a replay":                      {replayed, later, later, false},
	} {
		s := &step{command: commandlink.Step{SentAt: c.sentAt}}
		require.Equal(t, c.want, s.isEarlierRefusal(c.ctx, &row{state: refused, startedAt: refusedAt, now: c.now}), name)
	}
}
