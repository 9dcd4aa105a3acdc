package main

import (
	"testing"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/consumer/consumertest"
)

func TestBook(t *testing.T) {
	consumertest.Run(t, consumertest.Case{
		Setup:    `create table accounts (id text primary key, balance bigint not null); insert into accounts values ('alice', 0)`,
		Handler:  consumer.JSON(book),
		Messages: consumertest.JSON(payment{"alice", 250}, payment{"alice", 100}),
		Strict:   true, // warnings fail the test too
	})
}
