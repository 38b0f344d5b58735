package command

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"headroom/workloads/exit"
)

// saveGracePeriod is how long further signals are ignored after the first signal. A closing terminal, timeout(1) and an
// impatient user all send two signals in quick succession.
const saveGracePeriod = 15 * time.Second

// InterruptContext returns a context that the first Ctrl-C or SIGTERM ends. The second signal ends the process, except in
// a Subcommand with SavesOnInterrupt.
func InterruptContext() context.Context {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return ctx
}

// brokenPipes receives SIGPIPE until the process ends, and is never read. It is not made by signalContext, because a signal
// for a channel that a test has made in virtual time would crash the process.
var brokenPipes = make(chan os.Signal, 1)

// signalContext catches the terminating signals, so that they cancel the returned context instead of ending the
// process. The caller must call stop when its results are saved.
func signalContext(ctx context.Context, errOut io.Writer) (_ context.Context, stop func()) {
	// Catch SIGPIPE, so that a write to a closed pipe fails instead of ending the process. This stays in effect after
	// stop, for the program's last message.
	signal.Notify(brokenPipes, syscall.SIGPIPE)

	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGABRT)
	if !signal.Ignored(syscall.SIGHUP) { // under nohup, SIGHUP must stay ignored
		signal.Notify(signals, syscall.SIGHUP)
	}

	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		var first time.Time
		for s := range signals {
			switch {
			case first.IsZero():
				first = time.Now()
				cancel()
			case s == syscall.SIGHUP: // never forces an exit
			case time.Since(first) < saveGracePeriod:
				fmt.Fprintf(errOut, "saving the results; to quit without them, interrupt again in %v\n",
					(saveGracePeriod - time.Since(first)).Round(time.Second))
			default:
				os.Exit(exit.Failed)
			}
		}
	})

	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		wg.Wait()
		cancel()
	}
}
