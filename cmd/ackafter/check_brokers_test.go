package main

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/cmd/ackafter/internal/doctor"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
)

func TestBrokerFlags(t *testing.T) {
	t.Parallel()
	c, err := servers.NewCertificate(t.TempDir())
	require.NoError(t, err)
	parse := func(login string, args ...string) (d doctor.Deployment, err error) {
		flags := flag.NewFlagSet("check", flag.ContinueOnError)
		b := newBrokerFlags(flags)
		require.NoError(t, flags.Parse(args))
		env := map[string]string{"KAFKA_USERNAME": login, "KAFKA_PASSWORD": login}
		err = b.apply(&d, func(name string) string { return env[name] })
		return d, err
	}

	d, err := parse("user")
	require.NoError(t, err)
	require.Equal(t, "PLAIN", d.Kafka.SASL.Name())
	require.Nil(t, d.Kafka.TLS)

	d, err = parse("user", "--kafka-sasl", "SCRAM_SHA_256", "--kafka-ca", c.CAFile, "--kafka-cert", c.BundleFile)
	require.NoError(t, err)
	require.Equal(t, "SCRAM-SHA-256", d.Kafka.SASL.Name())
	require.True(t, c.Roots.Equal(d.Kafka.TLS.RootCAs))
	require.Len(t, d.Kafka.TLS.Certificates, 1)

	_, err = parse("secret\n", "--kafka-sasl", "scram-sha-512")
	require.ErrorContains(t, err, "line break")
	require.NotContains(t, err.Error(), "secret")

	for want, args := range map[string][]string{
		"it must be plain":        {"--kafka-sasl", "scram"},
		"requires KAFKA_USERNAME": {"--kafka-sasl", "scram-sha-512"},
		"--kafka-ca: open":        {"--kafka-ca", c.CAFile + ".missing"},
		"no PEM certificate":      {"--kafka-ca", c.KeyFile},
		"--kafka-key must name":   {"--kafka-cert", c.CertFile},
		"requires --kafka-cert":   {"--kafka-key", c.KeyFile},
		"https://":                {"--rabbitmq-ca", c.CAFile, "--rabbitmq", "http://127.0.0.1"},
	} {
		_, err := parse("", args...)
		require.ErrorContains(t, err, want)
		require.ErrorAs(t, err, new(usageError))
	}
}
