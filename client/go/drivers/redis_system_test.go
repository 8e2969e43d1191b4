//go:build system

package drivers

import (
	"context"
	"testing"
	"time"

	"example.com/breakerd/internal/testkit"
	"github.com/redis/go-redis/v9"
)

func connect(t *testing.T, port string, options redis.Options) *redis.Client {
	options.Addr, options.MaxRetries = "127.0.0.1:"+port, -1
	client := redis.NewClient(&options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func command(client *redis.Client, words ...any) call {
	return func(ctx context.Context) error { return client.Do(ctx, words...).Err() }
}

func TestRedis(t *testing.T) {
	t.Parallel()
	port := portOf(t, "REDIS_PORT")
	client := connect(t, port, redis.Options{})
	expect(t, "success", command(client, "set", "go", "text"))
	expect(t, "ignored no_rows", command(client, "get", "go:missing"))
	expect(t, "ignored redis_wrongtype", command(client, "lpop", "go"))
	expect(t, "ignored redis_err", command(client, "incr", "go"))
	expect(t, "ignored misuse", command(client, "set", "go", struct{}{}))
	expect(t, "failure", func(ctx context.Context) error { return client.Get(ctx, "go").Scan(new(int)) })
	expect(t, "ignored misuse", func(ctx context.Context) error { return client.MGet(ctx, "go").Scan(7) })
	expect(t, "ignored conflict", func(ctx context.Context) error {
		return client.Watch(ctx, func(tx *redis.Tx) error {
			client.Del(ctx, "go")
			_, err := tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Incr(ctx, "go").Err() })
			return err
		}, "go")
	})

	refusing, hanging := brokenPorts(t)
	expect(t, "failure connect", command(connect(t, refusing, redis.Options{}), "ping"))
	hangs := command(connect(t, hanging, redis.Options{ReadTimeout: 500 * time.Millisecond}), "ping")
	expect(t, "timeout", hangs)
	expectInterruptions(t, hangs)

	single := connect(t, port, redis.Options{PoolSize: 1, PoolTimeout: time.Millisecond})
	held := single.Conn()
	id := testkit.Must(held.ClientID(background).Result())
	expect(t, "timeout pool_timeout", command(single, "ping"))
	expect(t, "success", command(client, "client", "kill", "id", id))
	expect(t, "failure connect", func(ctx context.Context) error { return held.Ping(ctx).Err() })

	for setting, want := range map[string]string{"maxmemory": "failure redis_oom", "maxclients": "failure connect"} {
		before := testkit.Must(client.ConfigGet(background, setting).Result())[setting]
		testkit.Must(client.ConfigSet(background, setting, "1").Result())
		expect(t, want, command(connect(t, port, redis.Options{}), "set", "go", "text"))
		testkit.Must(client.ConfigSet(background, setting, before).Result())
	}
}
