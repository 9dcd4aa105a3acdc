package pgtest

// CitusCatalog imitates the extension Citus, as far as the migrations and checks use it. It needs a
// database of its own. A row in pg_dist_partition stands for a distributed table.
const CitusCatalog = `set local allow_system_table_mods = on;
create table pg_catalog.pg_dist_partition (logicalrelid regclass, partmethod "char", partkey text);
create function pg_catalog.column_to_column_name(regclass, text) returns text language sql as 'select $2';
create table pg_catalog.pg_dist_node (groupid int, nodename text, nodeport int);
create table pg_catalog.pg_dist_transaction (groupid int, gid text);
create function pg_catalog.run_command_on_workers(text) returns table (nodename text, nodeport int, success bool, result text)
	language sql as $$ select nodename, nodeport, true, '' from pg_dist_node $$;
create function pg_catalog.citus_add_local_table_to_metadata(regclass) returns void language sql
	as $$ insert into pg_dist_partition values ($1, 'n') $$`
