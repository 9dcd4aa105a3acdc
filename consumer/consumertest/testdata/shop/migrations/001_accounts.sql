-- This file has the form of pg_dump's output.
SELECT pg_catalog.set_config('search_path', '', false);

CREATE SCHEMA billing;

CREATE TABLE billing.accounts (
    id text NOT NULL,
    balance bigint NOT NULL
);

ALTER TABLE ONLY billing.accounts
    ADD CONSTRAINT accounts_pkey PRIMARY KEY (id);
