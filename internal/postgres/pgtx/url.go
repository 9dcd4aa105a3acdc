package pgtx

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ackafter/ackafter/internal/postgres/pgerr"
	"github.com/ackafter/ackafter/internal/util/validate"
)

var errMalformedURL = errors.New("invalid connection string: it must look like postgres://user:password@host:5432/database, " +
	"with special characters in the user and password percent-encoded (@ as %40, / as %2F, % as %25)")

// ParseConfig is [pgxpool.ParseConfig] for a string that may be malformed. Neither its errors nor those
// of the pool show the password. It rejects a string from which pgx would take a part of the password as
// the host, the user, the database or a setting. If that is only one of two plausible readings, it sets
// BeforeConnect to withhold the cause of connection errors. It applies [TrimURL].
func ParseConfig(url string) (*pgxpool.Config, error) {
	if err := validate.Address(url); err != nil {
		return nil, fmt.Errorf("invalid connection string: %w", err)
	}
	url = TrimURL(url)
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, explainParseError(err)
	}
	if showsPassword(cfg.ConnConfig) {
		return nil, errMalformedURL
	}
	if ambiguousAt.MatchString(url) {
		cfg.BeforeConnect = withholdErrors()
	}
	return cfg, nil
}

// TrimURL removes the spaces and line breaks around a connection string, which secrets and env files often add.
func TrimURL(url string) string {
	trimmed := strings.TrimSpace(url)
	if strings.HasSuffix(trimmed, `\`) { // the space is escaped, and belongs to the last value
		return strings.Trim(url, "\r\n")
	}
	return trimmed
}

var (
	// hostAfterAt matches the end of a URL, which is no plausible end of a database's name.
	hostAfterAt = regexp.MustCompile(`@.*[:/]`)
	// passwordSetting matches a password that follows the wrong separator.
	passwordSetting = regexp.MustCompile(`(?i)(password|pwd)=`)
	// ambiguousAt matches a URL with an @ that may or may not end the credentials. postgres://app:a@b/c@d has
	// either the password a and the database c@d, or the password a@b/c.
	ambiguousAt = regexp.MustCompile(`^\w+://([^/@]*@)?[^/?]*/[^?]*@` + // in the database
		`|[?&][^&=]*\.[^&=]*=[^&]*@` + // in a setting of the application
		`|^\w+://[^/@]*[?&]password=[^/@]*@`) // in a password parameter that follows the host directly
)

// showsPassword reports whether a special character has ended the password early, or the whole string
// has a format that pgx has misread.
func showsPassword(cfg *pgx.ConnConfig) bool {
	hosts := []string{cfg.Host}
	for _, fallback := range cfg.Fallbacks {
		hosts = append(hosts, fallback.Host)
	}
	for _, host := range hosts {
		if network, _ := pgconn.NetworkAddress(host, 0); network == "tcp" && strings.ContainsAny(host, "@;=") {
			return true
		}
	}
	for name, value := range cfg.RuntimeParams {
		if strings.ContainsAny(name, "@:/;") || (strings.Contains(value, "@") && !holdsNames(name)) {
			return true
		}
	}
	return hostAfterAt.MatchString(cfg.Database) || passwordSetting.MatchString(cfg.Database) || passwordSetting.MatchString(cfg.User)
}

// holdsNames reports whether the value of a server setting may contain an @.
func holdsNames(setting string) bool {
	switch strings.ToLower(setting) {
	case "application_name", "options", "role", "search_path", "session_authorization":
		return true
	case "lc_messages", "lc_monetary", "lc_numeric", "lc_time": // as in de_DE@euro
		return true
	}
	return strings.Contains(setting, ".") // a setting of the application
}

const causeWithheld = "cannot connect, and the cause is withheld because it may show the password: the connection string has an @ after " +
	"its host, so percent-encode the special characters in the password and the database (@ as %40, / as %2F)"

// withholdErrors returns a BeforeConnect hook that makes a trial connection until one succeeds, which proves
// that pgx has read the URL correctly. The pool's own errors would name the host and the database.
func withholdErrors() func(context.Context, *pgx.ConnConfig) error {
	var proven atomic.Bool
	return func(ctx context.Context, cfg *pgx.ConnConfig) error {
		if proven.Load() {
			return nil
		}
		conn, err := pgconn.ConnectConfig(ctx, &cfg.Config)
		switch {
		case err == nil:
			proven.Store(true)
			return conn.Close(ctx)
		case pgerr.IsTransient(err) && !errors.As(err, new(*net.DNSError)): // an unknown host is probably a part of the password
			return errors.New(causeWithheld)
		}
		return pgerr.NewConfigError(causeWithheld)
	}
}

// settingName matches the settings that pgx names in its errors, after the quoted connection string.
var settingName = regexp.MustCompile(`\b(pool_[a-z_]+|connect_timeout|target_session_attrs|sslmode|TLS|service|port|` +
	`default_query_exec_mode|statement_cache_capacity|description_cache_capacity)\b`)

// explainParseError keeps only the name of the faulty setting, because pgx cannot always find the
// password in a malformed string.
func explainParseError(err error) error {
	text := err.Error()
	name := settingName.FindString(text[strings.LastIndex(text, "`: ")+1:])
	switch name {
	case "", "port": // a / in the password makes its beginning the port
		return errMalformedURL
	case "TLS":
		name = "sslmode, or a certificate or key file"
	}
	return errors.New("invalid connection string: check " + name)
}
