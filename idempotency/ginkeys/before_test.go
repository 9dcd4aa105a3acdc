package ginkeys

import (
	"github.com/gin-gonic/gin"
	"github.com/jackc/pgx/v5/pgxpool"
)

const insertPayment = `insert into payments (payee) values ($1)`

// AddRoutes is the program of README.md, without idempotency keys.
func AddRoutes(router *gin.Engine, pool *pgxpool.Pool) error {
	router.POST("/pay/:to", func(c *gin.Context) {
		ctx := c.Request.Context()
		_, err := pool.Exec(ctx, insertPayment, c.Param("to"))
		if err != nil {
			_ = c.Error(err)
		}
	})
	return nil
}
