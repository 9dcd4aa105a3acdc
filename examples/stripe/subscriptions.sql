alter table subscriptions add customer text not null, add card text not null, add cents bigint not null;
create table invoices (order_id text primary key references orders, subscription text not null, tries int not null default 0);
