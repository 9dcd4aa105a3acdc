package pgtx

import (
	"errors"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
)

var errMalformedURL = errors.New("invalid connection string: it must look like postgres://user:password@host:5432/database, " +
	"with special characters in the user and password percent-encoded (@ as %40, / as %2F, % as %25)")

// ParseConfig is [pgxpool.ParseConfig] for a string that may be malformed. Its errors never show the
// password. It rejects a string from which pgx would take a part of the password as the host, the
// database or the name of a setting, because every connection error would show that.
func ParseConfig(url string) (*pgxpool.Config, error) {
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, explainParseError(err)
	}
	if showsPassword(cfg.ConnConfig) {
		return nil, errMalformedURL
	}
	return cfg, nil
}

// hostAfterAt matches the end of a URL, which is no plausible end of a database's name.
var hostAfterAt = regexp.MustCompile(`@.*[:/]`)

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
	return hostAfterAt.MatchString(cfg.Database)
}

// holdsNames reports whether the value of a server setting may contain an @.
func holdsNames(setting string) bool {
	switch strings.ToLower(setting) {
	case "application_name", "options", "role", "search_path", "session_authorization":
		return true
	}
	return strings.Contains(setting, ".") // a setting of the application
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
