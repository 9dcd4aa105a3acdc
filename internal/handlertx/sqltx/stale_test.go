package sqltx_test

import (
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/consumer"
	"github.com/ackafter/ackafter/internal/handlertx/sqltx"
)

func TestRetypedColumnFailsOnceOnlyIfItWouldBeMisread(t *testing.T) {
	t.Parallel()
	for value, fails := range map[string]bool{
		"12.75": true, "array['a']": true, "1::money": true, "timetz '1:02+03'": true, "int4range(1, 5)": true,
		"'{}'::jsonb": true, "md5('')::uuid": true, "interval '1 day'": true,

		"0.5::float8": false, "2::int8": false, "'ä'::text": false, "'a'::varchar(5)": false, "'a'::char(3)": false, "'a'::name": false,
		"'{}'::json": false, "null::numeric": false,
	} {
		t.Run(value, func(t *testing.T) {
			tx := begin(t, pgx.QueryExecModeCacheDescribe)
			// scan ignores the query's error, like a careless handler.
			scan := func(query string) (text sql.NullString, err error) {
				err = sqltx.Run(t.Context(), tx, func(lent *sql.Tx) error {
					_ = lent.QueryRow(query).Scan(&text)
					return nil
				})
				return text, err
			}
			_, err := tx.Exec(t.Context(), "create temporary table t as select 1 as v")
			require.NoError(t, err)
			_, err = scan("select * from t")
			require.NoError(t, err)
			_, err = tx.Exec(t.Context(), "drop table t; create temporary table t as select "+value+" as v")
			require.NoError(t, err)
			want, err := scan("select v from t")
			require.NoError(t, err)

			got, err := scan("select * from t")
			if fails {
				require.ErrorIs(t, err, consumer.ErrContention)
				require.False(t, got.Valid)
				got, err = scan("select * from t")
			}
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

func TestQueryMayAskForBinaryData(t *testing.T) {
	t.Parallel()
	const uuid = "'30313233-3435-3637-3839-616263646566'::uuid"
	require.NoError(t, sqltx.Run(t.Context(), begin(t, pgx.QueryExecModeCacheDescribe), func(tx *sql.Tx) error {
		var byOption, byCursor string
		require.NoError(t, tx.QueryRow("select "+uuid, pgx.QueryResultFormatsByOID{pgtype.UUIDOID: pgx.BinaryFormatCode}).Scan(&byOption))
		require.Equal(t, "0123456789abcdef", byOption)

		_, err := tx.Exec("declare c binary cursor for select " + uuid)
		require.NoError(t, err)
		require.NoError(t, tx.QueryRow("fetch c", pgx.QueryExecModeSimpleProtocol).Scan(&byCursor))
		require.Equal(t, "0123456789abcdef", byCursor)
		return nil
	}))
}
