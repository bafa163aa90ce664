// Package pagetest drives a headless browser for tests of web pages.
//
// [Open] returns a [Browser], or skips the test if Chromium is not installed. Such tests are in the full
// tier. They run side by side in one Chromium, each with its own window, storage and connections. If the
// environment variable BUCKET_DEMO_SHOTS names a directory, screenshots are saved there.
package pagetest

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cdp "github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// These limits only end a test that hangs, so they are generous enough for a busy machine.
const (
	testTimeout = 5 * time.Minute // the lifetime of a Browser
	waitTimeout = time.Minute     // one call of Want
)

// shotsEnv is the environment variable that names the directory for screenshots.
const shotsEnv = "BUCKET_DEMO_SHOTS"

// networkChanged is the error of the requests that Chromium aborts when an address of the machine changes, as when
// another test starts a container. It also affects requests to loopback addresses.
const networkChanged = "net::ERR_NETWORK_CHANGED"

// Browser is a headless browser with one page. It records the page's console output and the URLs
// that the page requests.
type Browser struct {
	t   *testing.T
	ctx context.Context

	mu        sync.Mutex
	console   []string // errors, warnings, exceptions
	requests  []string // URLs
	lacksFile bool     // a network change has aborted the download of the document, a script or a style sheet
}

// Open puts the test in the full tier, calls t.Parallel, and opens a window that closes with the test. It
// skips the test if no browser is installed, and under the race detector.
func Open(t *testing.T) *Browser {
	t.Helper()
	tier.Full(t)
	tier.NoRace(t)
	browser := shared.acquire(t) // before the test pauses, so that the browser lasts for all parallel tests
	t.Parallel()
	return openWindow(browser, t)
}

// OpenMeasured is like [Open] for a test in the measured tier. It does not call t.Parallel.
func OpenMeasured(t *testing.T) *Browser {
	t.Helper()
	tier.Measured(t)
	return openWindow(shared.acquire(t), t)
}

func openWindow(browser context.Context, t *testing.T) *Browser {
	t.Helper()
	ctx, cancel := context.WithTimeout(browser, testTimeout)
	t.Cleanup(cancel)
	b := &Browser{t: t}
	var closeWindow context.CancelFunc
	b.ctx, closeWindow = chromedp.NewContext(ctx, chromedp.WithNewBrowserContext(), chromedp.WithListener(b.recordEvent))
	t.Cleanup(closeWindow)
	if _, err := chromedp.Call(b.ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatalf("open a window: %v", err)
	}
	// The page must keep the focus when another test opens a window.
	if _, err := chromedp.Call(b.ctx, emulation.SetFocusEmulationEnabled,
		emulation.SetFocusEmulationEnabledParams{Enabled: true}); err != nil {
		t.Fatal(err)
	}
	return b
}

// WaitFor polls problem until it returns "". If the limit passes first, the test fails with the last
// result. New tests should use [nodetest.Within].
func WaitFor(t *testing.T, limit time.Duration, problem func() string) {
	t.Helper()
	nodetest.Within(t, limit, "the page", func() (bool, string) {
		text := problem()
		return text == "", text
	})
}

func (b *Browser) recordEvent(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		b.requests = append(b.requests, e.Request.URL)
	case *network.EventLoadingFailed:
		if e.ErrorText == networkChanged && e.Type != network.ResourceTypeFetch {
			b.lacksFile = true
		}
	case *cdp.EventExceptionThrown:
		b.console = append(b.console, (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *cdp.EventConsoleAPICalled:
		var args []string
		for _, a := range e.Args {
			args = append(args, string(a.Value))
		}
		b.console = append(b.console, fmt.Sprintf("%s: %s", e.Type, strings.Join(args, " ")))
	case *log.EventEntryAdded:
		if strings.Contains(e.Entry.Text, networkChanged) { // not a fault of the page
			return
		}
		b.console = append(b.console, fmt.Sprintf("%s: %s (%s)", e.Entry.Level, e.Entry.Text, e.Entry.URL))
	}
}

// Run performs the steps in order, and fails the test after an error.
func (b *Browser) Run(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatalf("browser: %v", err)
	}
}

// AcceptCertificates makes the browser continue past certificate warnings, as a user would.
func (b *Browser) AcceptCertificates() {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, security.SetIgnoreCertificateErrors,
		security.SetIgnoreCertificateErrorsParams{Ignore: true}); err != nil {
		b.t.Fatal(err)
	}
}

// Visit loads a page in a window of the given size. It loads the page again if a network change has aborted one of its
// files, because a page without one of its modules never starts.
func (b *Browser) Visit(addr string, width, height int64) {
	b.t.Helper()
	b.Run(chromedp.EmulateViewport(width, height))
	load := chromedp.Navigate(addr)
	nodetest.Within(b.t, waitTimeout, "all files of the page", func() (bool, string) {
		err := chromedp.Do(b.ctx, load)
		if b.takeLacksFile() {
			load = chromedp.Reload()
			return false, networkChanged
		}
		if err != nil {
			b.t.Fatalf("browser: %v", err)
		}
		return true, ""
	})
}

// takeLacksFile reports whether a network change has aborted a file since the last call.
func (b *Browser) takeLacksFile() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	lacksFile := b.lacksFile
	b.lacksFile = false
	return lacksFile
}

// consoleText returns the page's console output, for failure messages.
func (b *Browser) consoleText() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.console, "\n")
}

// Want waits until a JavaScript expression is true in the page. what describes it if the test fails.
func (b *Browser) Want(what, expression string) {
	b.t.Helper()
	start := time.Now()
	nodetest.Within(b.t, waitTimeout, what, func() (bool, string) {
		isTrue, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err == nil && isTrue {
			return true, ""
		}
		state := fmt.Sprintf("%s is false (error: %v)", expression, err)
		if time.Since(start) > waitTimeout { // reading the text is expensive, and only a failure prints it
			state += "\nconsole: " + b.consoleText() + "\npage: " + b.Text()
		}
		return false, state
	})
}

// Text returns the visible text of the page, for failure messages.
func (b *Browser) Text() string {
	out, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText"))
	return out
}

// Shot saves a screenshot of the whole page as name.png, if BUCKET_DEMO_SHOTS is set.
func (b *Browser) Shot(name string) {
	b.t.Helper()
	dir := os.Getenv(shotsEnv)
	if dir == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		b.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644); err != nil {
		b.t.Error(err)
	}
}

// Scheme sets the media features prefers-color-scheme and prefers-reduced-motion.
func (b *Browser) Scheme(colours, motion string) {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{
			{Name: "prefers-color-scheme", Value: colours}, {Name: "prefers-reduced-motion", Value: motion},
		},
	})
	if err != nil {
		b.t.Fatal(err)
	}
}

// WantClean fails the test if the page wrote to the console, or sent a request to a server other than
// addr.
func (b *Browser) WantClean(addr string) {
	b.t.Helper()
	server, err := url.Parse(addr)
	if err != nil {
		b.t.Fatal(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.console) > 0 {
		b.t.Errorf("console of the page (%s): %q", runtime.GOOS, b.console)
	}
	for _, request := range b.requests {
		if u, err := url.Parse(request); err != nil || u.Host != server.Host {
			b.t.Errorf("the page requested %s from another server", request)
		}
	}
	if len(b.requests) == 0 {
		b.t.Error("no request was recorded, so nothing was checked")
	}
}

// Eval returns an action that runs a script and discards its result.
func Eval(script string) chromedp.Action[chromedp.Void] {
	return chromedp.Evaluate[chromedp.Void](script)
}
