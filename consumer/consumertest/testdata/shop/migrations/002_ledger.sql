-- This file has the form of Atlas's output.
CREATE TABLE "public"."ledger" (
  "id" bigserial NOT NULL,
  "account" text NOT NULL,
  "cents" bigint NOT NULL,
  PRIMARY KEY ("id"),
  CONSTRAINT "ledger_account_fkey" FOREIGN KEY ("account") REFERENCES "billing"."accounts" ("id")
);
