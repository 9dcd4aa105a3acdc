package loops

import (
	"github.com/jackc/pgx/v5"
	"golang.org/x/time/rate"

	"github.com/ackafter/ackafter/consumer"
)

// This block of docs/failures.md is compiled here, because the main module does not require package rate.
func _(c *consumer.Config[pgx.Tx]) {
	c.RateLimit = rate.NewLimiter(20, 5)
}
