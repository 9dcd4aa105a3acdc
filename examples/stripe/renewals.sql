create table subscriptions (id text primary key, started timestamptz not null, next_period int not null default 0, active bool not null default true);
