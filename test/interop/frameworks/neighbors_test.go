package frameworks

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"testing"

	"github.com/gin-gonic/gin"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/idempotency/ginkeys"
	"github.com/ackafter/ackafter/idempotency/grpckeys"
)

func TestGinResponderAfterTheKeys(t *testing.T) {
	s, router := newShop(t), gin.New()
	respond := func(c *gin.Context) {
		c.Next()
		c.String(c.GetInt("status"), c.GetString("body"))
	}
	router.POST("/pay/:to", ginkeys.Middleware(s.keys, "pay"), respond, func(c *gin.Context) {
		ctx := c.Request.Context()
		receipt, err := s.book(ctx, idempotency.FromContext(ctx).Tx, c.Param("to"))
		if err != nil {
			c.Set("status", http.StatusUnprocessableEntity)
			return
		}
		c.Set("status", http.StatusCreated)
		c.Set("body", receipt)
	})

	require.Equal(t, http.StatusUnprocessableEntity, post(router, "nobody").Code)
	require.Zero(t, s.Int(t, `select count(*) from %s.payments`))
	for range 2 {
		response := post(router, "bob")
		require.Equal(t, http.StatusCreated, response.Code)
		require.Equal(t, "payment 2 to bob", response.Body.String())
	}
}

func matchHeader(name string) (string, bool) {
	if name == "Idempotency-Key" {
		return name, true
	}
	return runtime.DefaultHeaderMatcher(name)
}

func TestGatewayPassesTheKeyOnlyWithAMatcher(t *testing.T) {
	readme, err := os.ReadFile("../../../idempotency/grpckeys/README.md")
	require.NoError(t, err)
	source, err := os.ReadFile("neighbors_test.go")
	require.NoError(t, err)
	require.Contains(t, string(source), string(regexp.MustCompile("(?s)```go\n(.*?)```").FindSubmatch(readme)[1]))

	const method = "/shop.Shop/Pay"
	s := newShop(t)
	for want, gateway := range map[int]*runtime.ServeMux{
		1: runtime.NewServeMux(runtime.WithIncomingHeaderMatcher(matchHeader)),
		3: runtime.NewServeMux(),
	} {
		s.MustExec(t, `delete from %s.payments`)
		intercept := grpckeys.UnaryServerInterceptor(s.keys, grpckeys.Config{
			Methods:     []string{method},
			OptionalKey: true,
			Tenant:      func(context.Context) string { return "ann" },
		})
		pay := func(ctx context.Context, _ any) (any, error) {
			receipt, err := s.book(ctx, idempotency.FromContext(ctx).Tx, "bob")
			return wrapperspb.String(receipt), err
		}
		for range 3 {
			request := httptest.NewRequest(http.MethodPost, "/pay", nil)
			request.Header.Set("idempotency-key", "k")
			ctx, err := runtime.AnnotateIncomingContext(t.Context(), gateway, request, method)
			require.NoError(t, err)
			_, err = intercept(ctx, wrapperspb.String("bob"), &grpc.UnaryServerInfo{FullMethod: method}, pay)
			require.NoError(t, err)
		}
		require.Equal(t, want, s.Int(t, `select count(*) from %s.payments`))
	}
}
