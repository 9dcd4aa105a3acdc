package echo5keys

import (
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/labstack/echo/v5"
)

const insertPayment = `insert into payments (payee) values ($1)`

// AddRoutes is the program of README.md, without idempotency keys.
func AddRoutes(router *echo.Echo, pool *pgxpool.Pool) error {
	router.POST("/pay/:to", func(c *echo.Context) error {
		ctx := c.Request().Context()
		_, err := pool.Exec(ctx, insertPayment, c.Param("to"))
		return err
	})
	return nil
}
