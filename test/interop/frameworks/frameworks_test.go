package frameworks

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	"github.com/jackc/pgx/v5"
	"github.com/labstack/echo/v4"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ackafter/ackafter/idempotency"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
)

func TestMain(m *testing.M) {
	gin.SetMode(gin.TestMode)
	goleak.VerifyTestMain(m)
}

func TestChi(t *testing.T) {
	s, router := newShop(t), chi.NewRouter()
	router.With(s.keys.Middleware("pay")).Post("/pay/{to}", func(w http.ResponseWriter, r *http.Request) {
		s.pay(idempotency.FromContext(r.Context()).Tx, w, r)
	})
	s.exercise(t, router)
}

func TestEcho(t *testing.T) {
	s, router := newShop(t), echo.New()
	pay := s.keys.Handle("pay", s.pay)
	router.POST("/pay/:to", func(c echo.Context) error { // echo.WrapHandler, with the path's parameter
		c.Request().SetPathValue("to", c.Param("to"))
		pay.ServeHTTP(c.Response(), c.Request())
		return nil
	})
	s.exercise(t, router)
}

// An error that echo answers after the middleware has returned must not be taken for a success.
func TestEchoWithAnErrorThatIsOnlyReturned(t *testing.T) {
	s, router := newShop(t), echo.New()
	router.POST("/pay/:to", func(c echo.Context) error {
		ctx := c.Request().Context()
		_, err := s.book(ctx, idempotency.FromContext(ctx).Tx, c.Param("to"))
		return err
	}, echo.WrapMiddleware(s.keys.Middleware("pay")))
	require.Equal(t, 500, post(router, "nobody").Code)
	require.Zero(t, s.Int(t, `select count(*) from %s.payments`))
}

func TestGin(t *testing.T) {
	s, router := newShop(t), gin.New()
	pay := s.keys.Handle("pay", s.pay)
	router.POST("/pay/:to", func(c *gin.Context) { // gin.WrapH, with the path's parameter
		c.Request.SetPathValue("to", c.Param("to"))
		pay.ServeHTTP(c.Writer, c.Request)
	})
	s.exercise(t, router)
}

// payProcedure describes a procedure as connect's generator would.
var payProcedure = connect.Spec{StreamType: connect.StreamTypeUnary, Procedure: "/shop.v1.Shop/Pay"}

// connectHandler serves payProcedure with pay.
func connectHandler(pay func(ctx context.Context, to string) (string, error)) http.Handler {
	server := connect.NewServer()
	server.Register(connect.Method{Spec: payProcedure, Handler: func(ctx context.Context, _ connect.Spec, stream connect.ServerStream) error {
		var to wrapperspb.StringValue
		if err := stream.Receive(&to); err != nil {
			return err
		}
		answer, err := pay(ctx, to.Value)
		if err != nil {
			return connect.NewError(connect.CodeNotFound, err.Error())
		}
		return stream.Send(wrapperspb.String(answer))
	}})
	mux := http.NewServeMux()
	connecthttp.Mount(mux, server)
	return mux
}

func TestConnect(t *testing.T) {
	s := newShop(t)
	server := httptest.NewServer(s.keys.Middleware("pay")(connectHandler(func(ctx context.Context, to string) (string, error) {
		return s.book(ctx, idempotency.FromContext(ctx).Tx, to)
	})))
	defer server.Close()
	pay := func(to string, options ...connecthttp.Option) (answer, replayed string, err error) {
		ctx, call := connect.NewClientContext(t.Context())
		call.RequestHeader().Set("Idempotency-Key", "k")
		client := connect.NewClient(connecthttp.NewTransport(server.Client(), server.URL, options...))
		var response wrapperspb.StringValue
		err = client.CallUnary(ctx, payProcedure, wrapperspb.String(to), &response)
		return response.Value, call.ResponseHeader().Get("Idempotent-Replayed"), err
	}

	_, _, err := pay("nobody", connecthttp.WithGRPCWeb())
	require.ErrorContains(t, err, "415")
	_, _, err = pay("nobody")
	require.Equal(t, connect.CodeNotFound, connect.CodeOf(err))
	for _, want := range []string{"", "true"} {
		answer, replayed, err := pay("bob")
		require.NoError(t, err)
		require.Equal(t, "payment 2 to bob", answer)
		require.Equal(t, want, replayed)
	}
	_, _, err = pay("carol")
	require.Error(t, err)
	require.Equal(t, 1, s.Int(t, `select count(*) from %s.payments`))
}

func TestConnectWithAnEmptyAnswer(t *testing.T) {
	h := newShop(t).keys.Middleware("pay")(connectHandler(func(context.Context, string) (string, error) { return "", nil }))
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, payProcedure.Procedure, nil)
	r.Header = http.Header{"Idempotency-Key": {"k"}, "Content-Type": {"application/proto"}}
	h.ServeHTTP(w, r)
	require.Equal(t, 200, w.Code)
}

type shop struct {
	*pgtest.DB
	keys *idempotency.Keys
}

func newShop(t *testing.T) shop {
	t.Parallel()
	db := pgtest.New(t)
	db.MustExec(t, `create table %s.payments (id serial)`)
	keys, err := idempotency.New(db.Pool, idempotency.Config{Schema: db.Schema, Tenant: func(*http.Request) string { return "alice" }})
	require.NoError(t, err)
	return shop{db, keys}
}

// book fails for "nobody", after its change.
func (s shop) book(ctx context.Context, tx pgx.Tx, to string) (string, error) {
	var id int
	err := tx.QueryRow(ctx, s.SQL(`insert into %s.payments default values returning id`)).Scan(&id)
	if to == "nobody" {
		err = errors.New("no such account")
	}
	return fmt.Sprintf("payment %d to %s", id, to), err
}

func (s shop) pay(tx pgx.Tx, w http.ResponseWriter, r *http.Request) {
	answer, err := s.book(r.Context(), tx, r.PathValue("to"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	fmt.Fprint(w, answer)
}

func post(router http.Handler, to string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/pay/"+to, nil)
	r.Header.Set("Idempotency-Key", "k")
	router.ServeHTTP(w, r)
	return w
}

func (s shop) exercise(t *testing.T, router http.Handler) {
	require.Equal(t, 404, post(router, "nobody").Code)
	for _, replayed := range []string{"", "true"} {
		w := post(router, "bob")
		require.Equal(t, "payment 2 to bob", w.Body.String())
		require.Equal(t, replayed, w.Header().Get("Idempotent-Replayed"))
	}
	require.Equal(t, 422, post(router, "carol").Code)
	require.Equal(t, 1, s.Int(t, `select count(*) from %s.payments`))
}

func TestEchoRecoverReports500(t *testing.T) {
	s, router := newShop(t), echo.New()
	router.Use(func(next echo.HandlerFunc) echo.HandlerFunc { // as echo's middleware.Recover
		return func(c echo.Context) error {
			defer func() { c.Error(fmt.Errorf("%v", recover())) }()
			return next(c)
		}
	})
	router.POST("/pay/:to", func(c echo.Context) error {
		if c.Param("to") == "late" {
			_ = c.String(http.StatusOK, "paid")
		}
		panic("boom")
	}, echo.WrapMiddleware(s.keys.Middleware("pay")))
	require.Equal(t, 500, post(router, "early").Code)
	require.Equal(t, 500, post(router, "late").Code)
}

func TestGinHandlerThatWritesToItsContext(t *testing.T) {
	s, router := newShop(t), gin.New()
	router.POST("/:outcome", func(c *gin.Context) {
		s.keys.Handle("pay", func(tx pgx.Tx, _ http.ResponseWriter, r *http.Request) {
			_, _ = s.book(r.Context(), tx, "bob")
			if c.Param("outcome") == "declined" {
				c.String(http.StatusPaymentRequired, "declined")
				return
			}
			c.String(http.StatusOK, "paid")
			_, _ = tx.Exec(r.Context(), "select 1/0")
		}).ServeHTTP(c.Writer, c.Request)
	})
	s.requireNoFalseSuccess(t, router)
}

func TestEchoHandlerThatWritesToItsContext(t *testing.T) {
	s, router := newShop(t), echo.New()
	router.POST("/:outcome", func(c echo.Context) error {
		return echo.WrapHandler(s.keys.Handle("pay", func(tx pgx.Tx, _ http.ResponseWriter, r *http.Request) {
			_, _ = s.book(r.Context(), tx, "bob")
			if c.Param("outcome") == "declined" {
				_ = c.String(http.StatusPaymentRequired, "declined")
				return
			}
			_ = c.String(http.StatusOK, "paid")
			_, _ = tx.Exec(r.Context(), "select 1/0")
		}))(c)
	})
	s.requireNoFalseSuccess(t, router)
}

func (s shop) requireNoFalseSuccess(t *testing.T, router http.Handler) {
	server := httptest.NewServer(router)
	defer server.Close()
	status := func(outcome string) int {
		r, err := http.NewRequest(http.MethodPost, server.URL+"/"+outcome, nil)
		require.NoError(t, err)
		r.Header.Set("Idempotency-Key", outcome)
		response, err := server.Client().Do(r)
		if err != nil {
			return 0
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	require.Zero(t, status("rolled-back"), "the connection is closed instead of reporting success")
	require.Equal(t, http.StatusPaymentRequired, status("declined"))
	require.Zero(t, s.Int(t, `select count(*) from %s.payments`))
}

func TestRetryOfASuccessWrittenToTheFramework(t *testing.T) {
	s := newShop(t)
	for _, c := range []struct {
		status, retry int
		body          string
	}{{200, 410, "paid"}, {201, 410, "paid"}, {201, 201, ""}, {204, 204, ""}} {
		keyed := func(framework string, header http.Header, respond func()) http.Handler {
			return s.keys.Handle(fmt.Sprint(framework, c), func(tx pgx.Tx, _ http.ResponseWriter, r *http.Request) {
				_, _ = s.book(r.Context(), tx, "bob")
				header.Set("Location", "/payments/1")
				respond()
			})
		}
		ginRouter, echoRouter := gin.New(), echo.New()
		ginRouter.POST("/pay/:to", func(g *gin.Context) {
			keyed("gin", g.Writer.Header(), func() { g.String(c.status, "%s", c.body) }).ServeHTTP(g.Writer, g.Request)
		})
		echoRouter.POST("/pay/:to", func(e echo.Context) error {
			return echo.WrapHandler(keyed("echo", e.Response().Header(), func() { _ = e.String(c.status, c.body) }))(e)
		})
		for _, router := range []http.Handler{ginRouter, echoRouter} {
			first, retry := post(router, "bob"), post(router, "bob")
			require.Equal(t, []any{c.status, c.body, c.retry}, []any{first.Code, first.Body.String(), retry.Code}, "%T", router)
			require.Equal(t, "/payments/1", retry.Header().Get("Location"))
		}
	}
	require.Equal(t, 8, s.Int(t, `select count(*) from %s.payments`))
}

// A common way to wrap net/http middleware for gin passes on only the status.
func TestGinBehindMiddlewareWithItsOwnWriter(t *testing.T) {
	s, router := newShop(t), gin.New()
	router.POST("/pay/:to", func(c *gin.Context) {
		s.keys.Middleware("pay")(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = s.book(r.Context(), idempotency.FromContext(r.Context()).Tx, "bob")
			c.String(http.StatusOK, "paid")
			w.WriteHeader(c.Writer.Status())
		})).ServeHTTP(c.Writer, c.Request)
	})
	require.Equal(t, "paid", post(router, "bob").Body.String())
	require.Equal(t, http.StatusGone, post(router, "bob").Code)
	require.Equal(t, 1, s.Int(t, `select count(*) from %s.payments`))
}
