package poison

import (
	"encoding/json"
	"fmt"
	"testing"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/internal/dev/testutil/kafkatest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/subprocess"
	"github.com/ackafter/ackafter/internal/util/syncutil"
)

// maxCrashes is the default CrashLimit, and one crash without a marker.
const maxCrashes = 6

func TestFirstMessageIsSetAside(t *testing.T) {
	t.Parallel()
	scenarios := map[string]func(*service){
		"AfterCatchingUp":      afterCatchingUp,
		"AfterAStopInABacklog": afterAStopInABacklog,
		"OfANewGroup":          ofANewGroup,
		"OfAGroupPerStart":     ofAGroupPerStart,
	}
	for _, client := range []string{"kafka", "franz"} {
		for _, keyFromBody := range []bool{false, true} {
			for name, scenario := range scenarios {
				t.Run(fmt.Sprintf("%s/%s/KeyFromBody=%t", name, client, keyFromBody), func(t *testing.T) {
					t.Parallel()
					scenario(newService(t, client, keyFromBody))
				})
			}
		}
	}
}

func afterCatchingUp(s *service) {
	s.send("first", "a")
	first := s.start()
	first.Await("the message is booked", func() bool { return s.booked() == 1 })
	first.Stop()
	s.send(poisonID, "b")
	s.sendBacklog()
	s.requireIsolation(func() {})
}

// afterAStopInABacklog stops the first worker while the poison message waits behind another of its key.
func afterAStopInABacklog(s *service) {
	s.send("first", "a")
	s.send("held", "a")
	s.send(poisonID, "a")
	s.HoldID = "held"
	first := s.start()
	first.AwaitOutput("holding")
	first.Stop()
	s.HoldID = ""
	s.sendBacklog()
	s.requireIsolation(func() {})
}

func ofANewGroup(s *service) {
	s.send(poisonID, "a")
	s.sendBacklog()
	s.requireIsolation(func() {})
}

// ofAGroupPerStart has no offset at any start.
func ofAGroupPerStart(s *service) {
	s.send(poisonID, "a")
	s.sendBacklog()
	s.requireIsolation(func() { s.Group += "-again" })
}

// service is a topic with one partition, a database, and the settings of the next worker.
type service struct {
	worker
	t     *testing.T
	topic *kafkatest.Topic
	db    *pgtest.DB
	sent  int
}

func newService(t *testing.T, client string, keyFromBody bool) *service {
	s := &service{t: t, topic: kafkatest.New(t, kafkatest.Brokers(t), 1), db: pgtest.New(t)}
	s.worker = worker{
		Client: client, Brokers: s.topic.Brokers, Topic: s.topic.Name, Group: s.topic.Group,
		DatabaseURL: s.db.Config().ConnString(), Schema: s.db.Schema, KeyFromBody: keyFromBody,
	}
	s.db.MustExec(t, "create table %s.booked (id text)")
	return s
}

func (s *service) send(id, key string) {
	m := kafkago.Message{Value: []byte(key), Headers: []kafkago.Header{{Key: kafka.HeaderID, Value: []byte(id)}}}
	if !s.KeyFromBody {
		m.Key = m.Value
	}
	s.topic.Write(0, 0, m)
	s.sent++
}

// sendBacklog sends healthy messages, which run beside the poison message.
func (s *service) sendBacklog() {
	for i := range 20 {
		id := fmt.Sprint("healthy-", i)
		s.send(id, id)
	}
}

func (s *service) start() *subprocess.Process {
	settings, err := json.Marshal(s.worker)
	require.NoError(s.t, err)
	return subprocess.Start(s.t, subprocess.Self(s.t, workerVariable+"="+string(settings)))
}

func (s *service) count(table string) int { return s.db.Int(s.t, "select count(*) from %s."+table) }

func (s *service) booked() int { return s.count("booked") }

// requireIsolation restarts the worker until the poison message, and no other, is set aside.
func (s *service) requireIsolation(afterCrash func()) {
	for crashes := 0; !s.survives(crashes); crashes++ {
		require.Less(s.t, crashes, maxCrashes, "the worker keeps crashing")
		afterCrash()
	}
	require.Equal(s.t, s.sent-1, s.db.Int(s.t, "select count(distinct id) from %s.booked"))
	require.Equal(s.t, s.sent-1, s.booked())
	require.Equal(s.t, 1, s.count("failed_messages"))
	require.Equal(s.t, 1, s.db.Int(s.t, "select count(*) from %s.failed_messages where message_id = $1 and reason = 'crash'", poisonID))
}

// survives runs a worker until it has settled every message or is killed.
func (s *service) survives(earlierCrashes int) bool {
	p := s.start()
	p.Await("the worker finishes or dies", func() bool {
		return syncutil.Closed(p.Exited()) || s.booked()+s.count("failed_messages") >= s.sent
	})
	if !syncutil.Closed(p.Exited()) {
		p.Stop()
		return true
	}
	require.Equal(s.t, -1, p.ExitCode(), "only a signal may end the worker")
	require.Contains(s.t, p.Output(), fmt.Sprintf("%s, redelivered: %t", poisonID, earlierCrashes > 0))
	return false
}
