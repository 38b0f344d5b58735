package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"headroom/hack/browser"
)

// browserTimeout limits all the browser work of one test.
const browserTimeout = 10 * time.Minute

// tab is a page in a headless Chromium.
type tab struct {
	ctx context.Context

	mu       sync.Mutex // guards the fields below, which cover the current page
	problems []string   // exceptions and console messages
	requests []string   // URLs
}

// openTab starts a browser with the given window width, or skips the test if none is installed.
func openTab(t *testing.T, width int) *tab {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), browserTimeout)
	t.Cleanup(cancel)
	ctx, stop, err := browser.Start(ctx)
	if errors.Is(err, browser.ErrNotInstalled) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	b := &tab{ctx: ctx}
	if err := chromedp.Listen(ctx, b.record); err != nil {
		t.Fatal(err)
	}
	b.resize(t, width)
	return b
}

func (tb *tab) record(event any) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		tb.problems = append(tb.problems, fmt.Sprintf("exception: %+v", e.ExceptionDetails.Exception))
	case *runtime.EventConsoleAPICalled:
		tb.problems = append(tb.problems, fmt.Sprint("call of console.", e.Type))
	case *cdplog.EventEntryAdded:
		if e.Entry.Level == "error" {
			tb.problems = append(tb.problems, e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		tb.requests = append(tb.requests, e.Request.URL)
	}
}

func (tb *tab) do(t *testing.T, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(tb.ctx, actions...); err != nil {
		t.Fatal(err)
	}
}

// resize sets the window to the given width and a height of 800 pixels.
func (tb *tab) resize(t *testing.T, width int) {
	t.Helper()
	tb.do(t, chromedp.EmulateViewport(int64(width), 800))
}

// navigate opens a file and waits until it is loaded.
func (tb *tab) navigate(t *testing.T, path string) {
	t.Helper()
	tb.visit(t, "file://"+path)
}

// visit opens a URL and waits until it is loaded.
func (tb *tab) visit(t *testing.T, url string) {
	t.Helper()
	tb.mu.Lock()
	tb.problems, tb.requests = nil, nil
	tb.mu.Unlock()
	tb.do(t, chromedp.Navigate(url))
}

// eval returns the value of a JavaScript expression, after waiting for it if it is a promise.
func eval[T any](t *testing.T, b *tab, expression string) T {
	t.Helper()
	v, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// checkNoErrors fails the test if the page logged an error, or requested a URL outside of page.
func (tb *tab) checkNoErrors(t *testing.T, page string) {
	t.Helper()
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for _, p := range tb.problems {
		t.Errorf("browser console: %s", p)
	}
	if len(tb.requests) == 0 {
		t.Error("the browser reported no request, not even the one for the page")
	}
	for _, url := range tb.requests {
		if url != "file://"+page && !strings.HasPrefix(url, page) {
			t.Errorf("the page requests %s", url)
		}
	}
}

// poll calls f until it succeeds, for at most two minutes.
func poll(t *testing.T, what string, f func() error) {
	t.Helper()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	var err error
	for end := time.Now().Add(2 * time.Minute); time.Now().Before(end); <-tick.C {
		if err = f(); err == nil {
			return
		}
	}
	t.Fatalf("%s: %v", what, err)
}
