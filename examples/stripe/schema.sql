create table if not exists orders (
	id       text primary key,
	customer text not null,
	cents    bigint not null,
	status   text not null, -- README.md lists the values
	intent   text,          -- the PaymentIntent that has paid the order, or is pending
	declined text           -- why the last payment has failed
);

create table if not exists shipments (
	order_id text not null
);

create table if not exists subscriptions (
	id          text primary key,
	started     timestamptz not null,
	next_period int not null default 0,
	active      bool not null default true,
	customer    text not null,
	card        text not null,
	cents       bigint not null
);

create table if not exists invoices (
	order_id     text primary key references orders,
	subscription text not null,
	tries        int not null default 0
);
