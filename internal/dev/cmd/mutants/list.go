package main

import "slices"

// mutants breaks each promise of docs/guarantees.md and each rule of docs/contributing/rules.md in the code that upholds it.
var mutants = slices.Concat(
	afterCommitMutants,
	appMutants,
	brokersMutants,
	consumerMutants,
	failuresMutants,
	handlerMutants,
	hostedMutants,
	idempotencyMutants,
	inboxMutants,
	jsonMutants,
	kafkaMutants,
	kafkaOffsetMutants,
	kafkaSharingMutants,
	lossMutants,
	neighborMutants,
	operationsMutants,
	outboxMutants,
	periodMutants,
	postgresMutants,
	promisesMutants,
	publisherMutants,
	rabbitmqMutants,
	recoveryMutants,
	resultsMutants,
	retentionMutants,
	retriesMutants,
	serviceMutants,
	statusMutants,
	stepsMutants,
	txguardMutants,
	uiMutants,
	webhookMutants,
)
