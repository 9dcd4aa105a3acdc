package simulation

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/ackafter/ackafter/brokers/memory"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/inbox"
)

const (
	trafficWarmUp = 30 * time.Second // before the provider begins to fail
	trafficOnTime = 10 * time.Second // the longest delay of a message that is on time

	trafficPostponement = 10 * time.Second // of a message that arrives early
)

var errEarly = errors.New("the order does not exist yet")

// traffic is the producer and the handler of an incident. It records what happens to each message.
type traffic struct {
	incident
	broker      *memory.Broker
	hot         []*memory.Broker // one for each hot key
	accepted    *pacer           // the calls within incident.quota
	slowBegins  time.Time
	faultBegins time.Time
	faultEnds   time.Time
	nextMessage time.Time

	mu          sync.Mutex
	messages    []trafficMessage
	failedCalls int
	repaired    bool          // no call fails any more
	bySecond    map[int64]int // the calls, for incident.perSecond
	freeAt      time.Time     // when a serial provider has handled its calls
}

type trafficMessage struct {
	sent    time.Time
	limit   time.Duration // of its delay; see incident.onTimeLimit
	handled time.Time     // zero until a call succeeds
	calls   int
	waited  bool // it has been postponed
}

// delay returns how long the message has waited for its successful call, or has waited so far.
func (m trafficMessage) delay() time.Duration {
	if m.handled.IsZero() {
		return time.Since(m.sent)
	}
	return m.handled.Sub(m.sent)
}

func newTraffic(i incident) *traffic {
	now := time.Now()
	var hot []*memory.Broker
	for range i.hotKeys {
		hot = append(hot, memory.New())
	}
	return &traffic{
		incident:    i,
		hot:         hot,
		broker:      memory.NewWithConfig(memory.Config{Streams: i.partitions}),
		accepted:    &pacer{interval: i.quota},
		slowBegins:  now.Add(trafficWarmUp),
		faultBegins: now.Add(trafficWarmUp + i.buildUp),
		faultEnds:   now.Add(trafficWarmUp + i.buildUp + i.lasts),
		nextMessage: now,
		bySecond:    map[int64]int{},
	}
}

// flow publishes the messages that are due, and lets at most a second pass.
func (tr *traffic) flow() {
	if !time.Now().Before(tr.nextMessage) {
		tr.nextMessage = tr.nextMessage.Add(tr.interval)
		tr.publish()
		if tr.sent() == incidentBurstStart {
			for range tr.burst {
				tr.publish()
			}
		}
	}
	time.Sleep(min(time.Until(tr.nextMessage), time.Second))
}

func (tr *traffic) flowUntil(end time.Time) {
	for time.Now().Before(end) {
		tr.flow()
	}
}

// register records that a message is sent now, and returns its number.
func (tr *traffic) register() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	n := len(tr.messages)
	tr.messages = append(tr.messages, trafficMessage{sent: time.Now(), limit: tr.onTimeLimit(n)})
	return n
}

func (tr *traffic) publish() {
	n := tr.register()
	broker := tr.broker
	if index, isHot := tr.hotKeyOf(n); isHot {
		broker = tr.hot[index]
	}
	broker.Publish(&consumer.Message{
		ID:   strconv.Itoa(n),
		Key:  []byte(tr.keyOf(n)),
		Body: []byte("{}"),
		Time: time.Now(),
	})
}

// handle makes one call to the provider for all messages. The first message decides whether it fails.
func (tr *traffic) handle(_ context.Context, tx pgx.Tx, messages []*consumer.Message) error {
	var numbers []int
	var keys []string
	for _, m := range messages {
		n, err := strconv.Atoi(m.ID)
		if err != nil {
			return err
		}
		numbers = append(numbers, n)
		keys = append(keys, string(m.Key))
	}
	if tr.postpones(numbers[0]) {
		return consumer.Postpone(trafficPostponement, time.Hour, errEarly)
	}
	if !tr.call(numbers[0]) {
		time.Sleep(tr.failureTime(numbers[0]))
		return tr.err
	}
	took, err := tr.serve(numbers[0])
	time.Sleep(took)
	if err != nil {
		return err
	}
	tr.markHandled(numbers)
	return inbox.Queue(tx, "insert into effects (number, key) select * from unnest($1::int[], $2::text[])", numbers, keys)
}

// postpones reports whether this is the first attempt at a message that arrives early.
func (tr *traffic) postpones(n int) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if !tr.isEarly(n) || tr.messages[n].waited {
		return false
	}
	tr.messages[n].waited = true
	return true
}

// call records a call for message n, and reports whether it succeeds.
func (tr *traffic) call(n int) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	call := tr.messages[n].calls
	tr.messages[n].calls++
	if !tr.providerFails(n) || !tr.failsCall(n, call) {
		return true
	}
	if tr.quota > 0 && tr.accepted.Allow() {
		return true
	}
	tr.failedCalls++
	return false
}

// serve returns the duration and the result of a call for message n, to a provider that is not faulty.
func (tr *traffic) serve(n int) (time.Duration, error) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	now := time.Now()
	work := tr.workTime(n)
	switch {
	case tr.perSecond > 0 && tr.affects(n):
		tr.bySecond[now.Unix()]++
		if tr.bySecond[now.Unix()] > tr.perSecond {
			tr.failedCalls++
			return work, consumer.Postpone(time.Second, 24*time.Hour, errProviderQuota)
		}
	case tr.serial && tr.affects(n):
		took := max(tr.freeAt.Sub(now), 0) + work
		if took > incidentCallTimeout {
			tr.failedCalls++
			return incidentCallTimeout, consumer.Permanent(errProviderQueue)
		}
		tr.freeAt = now.Add(took)
		return took, nil
	}
	return work, nil
}

// providerFails reports whether the provider that message n may need is faulty now. The caller holds tr.mu.
func (tr *traffic) providerFails(n int) bool {
	now := time.Now()
	begins := tr.faultBegins
	if tr.isSlow(n) {
		begins = tr.slowBegins
	}
	if tr.repaired || now.Before(begins) {
		return false
	}
	return now.Before(tr.faultEnds) || !tr.recovers(n)
}

func (tr *traffic) markHandled(numbers []int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for _, n := range numbers {
		tr.messages[n].handled = time.Now()
	}
}

// repair ends the faults that do not end by themselves.
func (tr *traffic) repair() {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.repaired = true
}

func (tr *traffic) sent() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return len(tr.messages)
}

func (tr *traffic) failures() int {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return tr.failedCalls
}

// caughtUp reports whether no message that can succeed is overdue.
func (tr *traffic) caughtUp() bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for n, m := range tr.messages {
		overdue := m.handled.IsZero() && m.delay() > m.limit
		if overdue && tr.recovers(n) {
			return false
		}
	}
	return true
}

// duringFault returns the selected messages that were sent during the fault.
func (tr *traffic) duringFault(selects func(n int) bool) (messages []trafficMessage) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for n, m := range tr.messages {
		duringFault := !m.sent.Before(tr.faultBegins) && m.sent.Before(tr.faultEnds)
		if duringFault && selects(n) {
			messages = append(messages, m)
		}
	}
	return messages
}

// from returns message n and all later ones.
func (tr *traffic) from(n int) []trafficMessage {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	return slices.Clone(tr.messages[n:])
}

// topic is a source with one partition for each broker.
type topic []*memory.Broker

type partition struct {
	consumer.Stream
	number int
}

func (p partition) Name() string { return "partition " + strconv.Itoa(p.number) }

func (t topic) Run(ctx context.Context, serve func(context.Context, consumer.Stream) error) error {
	errs := make([]error, len(t))
	var running sync.WaitGroup
	for i, b := range t {
		running.Go(func() {
			errs[i] = b.Run(ctx, func(ctx context.Context, s consumer.Stream) error { return serve(ctx, partition{s, i}) })
		})
	}
	running.Wait()
	return errors.Join(errs...)
}
