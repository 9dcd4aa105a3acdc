package main

import (
	"context"
	"crypto/rand"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// serverURL returns the address of a server on which the tests may create databases.
var serverURL = func(t testing.TB) string {
	address := os.Getenv("DATABASE_URL")
	require.NotEmpty(t, address, "set DATABASE_URL")
	return address
}

// newDatabase returns the address of an empty database, which is dropped when the test ends.
func newDatabase(t *testing.T) string {
	server := serverURL(t)
	address, err := url.Parse(server)
	require.NoError(t, err)
	exec := func(sql string) {
		ctx := context.WithoutCancel(t.Context()) // which is canceled before the cleanup
		conn, err := pgx.Connect(ctx, server)
		require.NoError(t, err)
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, sql)
		require.NoError(t, err)
	}
	name := "test_" + strings.ToLower(rand.Text())
	exec("create database " + name)
	t.Cleanup(func() { exec("drop database " + name + " with (force)") })
	address.Path = "/" + name
	return address.String()
}
