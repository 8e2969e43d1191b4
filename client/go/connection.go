package breakerd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"example.com/breakerd/internal/base"
)

const (
	batchInterval      = 10 * time.Millisecond
	checkInterval      = 250 * time.Millisecond
	silentChecks       = 6 // Three heartbeats.
	pauseMin, pauseMax = 50 * time.Millisecond, time.Second
	backlogAge         = 5 * time.Second // Older outcomes no longer describe the service.
	notResponding      = "the agent does not respond; check it with `breakerctl status`"
)

// run keeps a connection until the client is closed.
func (l *link) run(ctx context.Context) {
	pause, backlogBegan := pauseMin, now()
	for ctx.Err() == nil {
		received := l.linesReceived.Load()
		l.lose(l.connect(ctx).Error())
		if l.linesReceived.Load() != received {
			pause, backlogBegan = pauseMin, now()
		}
		l.backOff(ctx, pause/2+rand.N(pause/2))
		pause = min(2*pause, pauseMax)
		if now()-backlogBegan > backlogAge {
			_, outcomes := l.nextBatch()
			l.outcomesLost.Add(outcomes)
			backlogBegan = now()
		}
	}
	l.lose("the client is closed")
}

// backOff ends early while calls wait, because they leave their queues unguarded until the agent is back.
func (l *link) backOff(ctx context.Context, pause time.Duration) {
	for end := now() + pause; now() < end && ctx.Err() == nil; {
		if sleep(ctx, min(end-now(), pauseMin)); l.pool.permitWaiters.Load()+l.pool.waiting.Load() > 0 {
			return
		}
	}
}

// connect serves one connection, and returns why it ended.
func (l *link) connect(ctx context.Context) error {
	opening, err := helloIn(l.options.Namespace)
	if err != nil {
		return err
	}
	socket, err := dial(l.options.Socket)
	if err != nil {
		return fmt.Errorf("%w; %s", err, adviceWithoutAgent)
	}
	ctx, end := context.WithCancelCause(ctx)
	greeted := make(chan struct{})
	var tasks sync.WaitGroup
	tasks.Go(func() { end(l.read(socket, opening, greeted)) })
	tasks.Go(func() { end(l.write(ctx, socket, greeted)) })
	for seen, silent := l.linesReceived.Load(), 0; ctx.Err() == nil; {
		l.noteDelay(ctx, lateness(ctx, checkInterval))
		if silent += l.endTurn(); l.linesReceived.Load() != seen {
			seen, silent = l.linesReceived.Load(), 0
		} else if silent >= silentChecks {
			end(errors.New(notResponding))
		}
	}
	end(socket.Close())
	tasks.Wait()
	return context.Cause(ctx)
}

// endTurn returns 1 if a timer's turn counts as the agent's silence, and 0 if this process is behind. In a burst, the
// reader and the writer queue behind thousands of goroutines.
func (l *link) endTurn() int {
	if l.working.Load() > 0 {
		return 0
	}
	return 1
}

func (l *link) read(socket net.Conn, opening string, greeted chan<- struct{}) error {
	// A full agent greets and disconnects without reading, so its greeting says more than this error.
	_, _ = io.WriteString(socket, opening)
	var greeting [8]byte
	if _, err := io.ReadFull(socket, greeting[:]); err != nil {
		return fmt.Errorf("the agent closed the connection: %w", err)
	}
	if err := checkGreeting(greeting); err != nil {
		return err
	}
	lines := bufio.NewScanner(socket)
	lines.Split(completeLines)
	// The first line is a heartbeat. Nothing is written before it, because an older agent could misread that.
	if lines.Scan() {
		heartbeat := fields(strings.Split(lines.Text(), "\t"))
		if heartbeat.text(0) != "heartbeat" || heartbeat.number(1) < revisionMin {
			return errors.New(tooOld)
		}
		l.receive(heartbeat)
		close(greeted)
	}
	for lines.Scan() {
		l.receive(strings.Split(lines.Text(), "\t"))
	}
	return fmt.Errorf("the agent closed the connection: %w", cmp.Or(lines.Err(), io.EOF))
}

func completeLines(data []byte, _ bool) (int, []byte, error) {
	return bufio.ScanLines(data, false)
}

func (l *link) write(ctx context.Context, socket net.Conn, greeted <-chan struct{}) error {
	select {
	case <-greeted:
	case <-ctx.Done():
		return nil
	}
	l.dropOutdated()
	_, err := io.WriteString(socket, "caller\t"+wireName(l.options.ServiceName)+"\n")
	for err == nil && ctx.Err() == nil {
		if batch, outcomes := l.nextBatch(); len(batch) > 0 {
			if _, err = socket.Write(batch); err != nil {
				l.outcomesLost.Add(outcomes)
			}
		}
		var interval <-chan time.Time
		for isWaiting := err == nil; isWaiting; {
			isWaiting = false
			select {
			case <-l.due:
				if isWaiting = true; interval == nil {
					interval = time.After(batchInterval)
				}
			case <-interval:
			case <-l.urgent:
			case <-ctx.Done():
			}
		}
	}
	return err
}

// dial connects to the path, or to the first standard location that has an agent.
func dial(path string) (net.Conn, error) {
	if path != "" {
		return base.DialAgent("unix", path)
	}
	directories := standardDirectories()
	if len(directories) == 0 {
		return nil, errors.New("this system is " + runtime.GOOS)
	}
	var failures error
	for _, directory := range directories {
		socket, err := base.DialAgent("unix", filepath.Join(directory, "agent.sock"))
		if err == nil {
			return socket, nil
		}
		failures = errors.Join(failures, err)
	}
	return nil, failures
}
