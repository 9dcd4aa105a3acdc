package validate

import (
	"errors"
	"net"
	"slices"
	"strings"
)

// The errors do not quote the value, which may hold a password.
var (
	errQuoted = errors.New("the value is in quotes: remove them, because only a shell does that, and not a secret or a Docker env file")
	errJDBC   = errors.New(`the value is a JDBC URL: remove the prefix "jdbc:", and any parameter that only Java drivers know`)
)

const quotes = `"'`

// Address returns an error that names the cause if a URL is in quotes or has a JDBC prefix. It ignores surrounding spaces.
func Address(address string) error {
	address = strings.TrimSpace(address)
	switch {
	case strings.IndexAny(address, quotes) == 0:
		return errQuoted
	case strings.HasPrefix(strings.ToLower(address), "jdbc:"):
		return errJDBC
	}
	return nil
}

// QuotedBrokers returns an error if quotes around a list of Kafka brokers have left no usable entry.
// The inner entries of a longer list still work.
func QuotedBrokers(brokers []string) error {
	isBare := func(broker string) bool { return !strings.ContainsAny(broker, quotes) }
	if len(brokers) == 0 || slices.ContainsFunc(brokers, isBare) {
		return nil
	}
	return errQuoted
}

// IsHostPort reports whether the address of a broker has the form host:port. It ignores surrounding spaces.
func IsHostPort(broker string) bool {
	host, port, err := net.SplitHostPort(strings.TrimSpace(broker))
	return err == nil && host != "" && port != ""
}
