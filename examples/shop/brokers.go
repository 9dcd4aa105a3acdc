package main

import (
	"context"
	"errors"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	kafkago "github.com/segmentio/kafka-go"

	"github.com/ackafter/ackafter"
	"github.com/ackafter/ackafter/brokers"
	"github.com/ackafter/ackafter/brokers/kafka"
	"github.com/ackafter/ackafter/brokers/rabbitmq"
	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/outbox"
)

// channel is the way from the outbox to a consumer.
type channel struct {
	name, topic string // name is the destination of its events
	source      consumer.Source
}

func (c config) topic(name string) string { return c.Schema + "-" + name }

// openChannels needs no broker, but uses those that cfg names. With both, each channel gets one of them.
func openChannels(app *ackafter.App, cfg config) (placed, paid channel, err error) {
	placed, placedErr := openChannel(app, cfg, "placed", cfg.KafkaBrokers != "")
	paid, paidErr := openChannel(app, cfg, "paid", cfg.KafkaBrokers != "" && cfg.AMQPURL == "")
	return placed, paid, errors.Join(placedErr, paidErr)
}

func openChannel(app *ackafter.App, cfg config, name string, useKafka bool) (channel, error) {
	c := channel{name: name, topic: cfg.topic(name)}
	var publisher brokers.Publisher
	var publisherErr, sourceErr error
	switch {
	case useKafka:
		addresses := strings.Split(cfg.KafkaBrokers, ",")
		publisher, publisherErr = kafka.NewPublisher(kafka.PublisherConfig{Brokers: addresses})
		c.source, sourceErr = kafka.New(kafka.Config{Brokers: addresses, Group: c.topic, Topics: []string{c.topic},
			SessionTimeout: cfg.Failover, HeartbeatInterval: cfg.Failover / 10})
	case cfg.AMQPURL != "":
		publisher, publisherErr = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{URL: cfg.AMQPURL})
		c.source, sourceErr = rabbitmq.New(rabbitmq.Config{URL: cfg.AMQPURL, Queue: c.topic})
	default:
		c.source = app.Local(name)
		return c, nil
	}
	app.Publish(publisher, func(config *outbox.Config) { config.Destination = name })
	return c, errors.Join(publisherErr, sourceErr)
}

// provision creates or removes the topics and queues of this run. In production they already exist.
func provision(ctx context.Context, cfg config, create bool) (err error) {
	for _, topic := range []string{cfg.topic("placed"), cfg.topic("paid")} {
		if cfg.KafkaBrokers != "" && err == nil {
			err = provisionTopic(ctx, cfg.KafkaBrokers, topic, create)
		}
		if cfg.AMQPURL != "" && err == nil {
			err = provisionQueue(cfg.AMQPURL, topic, create)
		}
	}
	return err
}

func provisionTopic(ctx context.Context, addresses, topic string, create bool) error {
	transport := &kafkago.Transport{}
	defer transport.CloseIdleConnections()
	client := &kafkago.Client{Addr: kafkago.TCP(strings.Split(addresses, ",")...), Transport: transport, Timeout: 30 * time.Second}
	if !create {
		_, err := client.DeleteTopics(ctx, &kafkago.DeleteTopicsRequest{Topics: []string{topic}})
		return err
	}
	created, err := client.CreateTopics(ctx, &kafkago.CreateTopicsRequest{Topics: []kafkago.TopicConfig{{Topic: topic, NumPartitions: 2, ReplicationFactor: -1}}})
	if err != nil {
		return err
	}
	return created.Errors[topic]
}

func provisionQueue(url, queue string, create bool) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	switch {
	case err != nil:
	case create:
		_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
	default:
		_, err = ch.QueueDelete(queue, false, false, false)
	}
	return err
}
