package compat

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/testutil/poll"
	"github.com/ackafter/ackafter/internal/testutil/servers"
	"github.com/ackafter/ackafter/internal/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/testutil/testmain"
)

// Workers of 0.15.0 run steps in their batches. They are killed during a call, and replaced by this release, whose
// workers are killed too. Only those get invoices that are created and charged in one batch, which 0.15.0 charges twice.
func TestEachInvoiceIsChargedOnceThroughAnUpgrade(t *testing.T) {
	testmain.SkipUnlessFull(t)
	t.Parallel()
	old := subprocess.Build(t, unpack(t, "b72cbe00"), "./testdata/invoices")
	current := subprocess.Build(t, ".", "./testdata/invoices")
	for broker, newQueue := range map[string]func(*testing.T) invoiceQueue{"kafka": kafkaInvoices, "rabbitmq": rabbitInvoices} {
		t.Run(broker, func(t *testing.T) {
			t.Parallel()
			const half = 60
			q := newQueue(t)
			shop := newInvoiceShop(t, broker, q.name)
			q.publish(invoiceCommands(0, half, "create"))
			shop.replace("a", old)
			shop.replace("b", old)
			shop.await("select count(*) from %s.invoices", half, old)

			q.publish(invoiceCommands(0, half, "charge"))
			shop.await("select count(*) from %s.invoices where payments > 0", half, current)
			killsOfUpgrade := shop.kills

			for _, name := range []string{"a", "b"} {
				shop.workers[name].kill()
			}
			q.publish(invoiceCommands(half, 2*half, "create", "charge", "fail"))
			shop.replace("a", current)
			shop.replace("b", current)
			shop.await("select count(*) from %s.invoices where payments > 0", 2*half, current)

			shop.mu.Lock()
			defer shop.mu.Unlock()
			assert.Equal(t, slices.Repeat([]int{1}, 2*half), slices.Collect(maps.Values(shop.charges)), "the charges of each customer")
			assert.Equal(t, 2*half, shop.db.Int(t, "select count(*) from %s.invoices where payments = 1"))
			assert.Positive(t, killsOfUpgrade)
			assert.Greater(t, shop.kills, killsOfUpgrade)
			t.Logf("%d invoices, %d charges, %d kills", 2*half, len(shop.keys), shop.kills)
		})
	}
}

// invoiceShop runs the workers of testdata/invoices, and their provider.
type invoiceShop struct {
	t       *testing.T
	db      *pgtest.DB
	args    []string
	workers map[string]worker
	kills   int
	doomed  chan string // the names of workers whose call gets no response

	mu      sync.Mutex
	keys    map[string]bool
	charges map[string]int // by customer
}

func newInvoiceShop(t *testing.T, broker, queue string) *invoiceShop {
	s := &invoiceShop{
		t:       t,
		db:      pgtest.New(t),
		workers: map[string]worker{},
		doomed:  make(chan string, 100),
		keys:    map[string]bool{},
		charges: map[string]int{},
	}
	s.db.MustExec(t, "create table %s.invoices (id serial, customer int, payments int default 0)")
	provider := httptest.NewServer(s)
	t.Cleanup(provider.Close)
	s.args = []string{provider.URL, broker, queue}
	return s
}

// ServeHTTP charges each key once. After some charges, it holds the call until its worker is killed.
func (s *invoiceShop) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	const chargesPerKill = 25
	if n := s.charge(r.FormValue("key"), r.FormValue("customer")); n > 0 && n%chargesPerKill == 0 {
		s.doomed <- r.FormValue("worker")
		<-r.Context().Done()
	}
}

// charge returns the number of a new charge, or zero for a known key.
func (s *invoiceShop) charge(key, customer string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[key] {
		return 0
	}
	s.keys[key] = true
	s.charges[customer]++
	return len(s.keys)
}

// replace sends SIGKILL to the worker of this name, if there is one, and starts program in its place.
func (s *invoiceShop) replace(name, program string) {
	if w, ok := s.workers[name]; ok {
		w.kill()
	}
	s.workers[name] = start(s.t, program, s.db, append([]string{name}, s.args...)...)
}

// await replaces doomed workers by program until the query returns want.
func (s *invoiceShop) await(query string, want int, program string) {
	poll.Equal(s.t, query, want, func() int {
		if len(s.doomed) > 0 {
			s.replace(<-s.doomed, program)
			s.kills++
		}
		return s.db.Int(s.t, query)
	})
}

// invoiceCommands returns the actions for each customer from first to before end.
func invoiceCommands(first, end int, actions ...string) (ms []*consumer.Message) {
	for customer := first; customer < end; customer++ {
		for _, action := range actions {
			key := fmt.Append(nil, customer)
			ms = append(ms, &consumer.Message{
				Key:     key,
				Body:    fmt.Appendf(nil, `{"Action": %q, "Customer": %d}`, action, customer),
				Headers: consumer.Headers{{Key: "id", Value: fmt.Append(nil, action, "-", customer)}, {Key: "customer", Value: key}},
			})
		}
	}
	return ms
}

// invoiceQueue is a topic or a queue that keeps the order of each key.
type invoiceQueue struct {
	name    string
	publish func([]*consumer.Message)
}

func kafkaInvoices(t *testing.T) invoiceQueue {
	topic := kafkatest.New(t, kafkatest.Brokers(t), 4)
	return invoiceQueue{topic.Name, func(ms []*consumer.Message) { require.NoError(t, topic.Publish(t.Context(), ms...)) }}
}

func rabbitInvoices(t *testing.T) invoiceQueue {
	conn, err := amqp.Dial(servers.RequireShared(t, "AMQP_URL"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	require.NoError(t, err)
	name := "ackafter-test-" + rand.Text()
	_, err = ch.QueueDeclare(name, true, false, false, false, amqp.Table{amqp.SingleActiveConsumerArg: true})
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = ch.QueueDelete(name, false, false, false) })
	return invoiceQueue{name, func(ms []*consumer.Message) {
		for _, m := range ms {
			headers := amqp.Table{"id": m.Headers.Get("id"), "customer": m.Headers.Get("customer")}
			require.NoError(t, ch.PublishWithContext(t.Context(), "", name, false, false, amqp.Publishing{Headers: headers, Body: m.Body}))
		}
	}}
}
