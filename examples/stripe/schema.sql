create table if not exists orders (
	id       text primary key,
	customer text not null,
	cents    bigint not null,
	status   text not null, -- README.md lists the values
	intent   text,          -- the PaymentIntent that has paid the order, or is pending
	declined text,          -- why the last payment has failed, for your staff
	readable boolean not null default false -- the customer may read declined too
);

create table if not exists shipments (
	order_id text not null
);
