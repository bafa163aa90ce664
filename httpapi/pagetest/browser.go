// Package pagetest drives a headless browser for tests of web pages.
//
// [Open] starts a [Browser], or skips the test if Chromium is not installed. If the environment
// variable BUCKET_DEMO_SHOTS names a directory, screenshots are saved there.
package pagetest

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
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
)

// testTimeout limits the lifetime of a browser.
const testTimeout = 90 * time.Second

// shotsEnv is the environment variable that names the directory for screenshots.
const shotsEnv = "BUCKET_DEMO_SHOTS"

// Browser is a headless browser with one page. It records the page's console output and the URLs
// that the page requests.
type Browser struct {
	t   *testing.T
	ctx context.Context

	mu       sync.Mutex
	console  []string // errors, warnings, exceptions
	requests []string // URLs
}

// Open starts a browser, which ends with the test. It skips the test with -short or if no browser is
// installed.
func Open(t *testing.T) *Browser {
	t.Helper()
	if testing.Short() {
		t.Skip("browser tests do not run with -short")
	}
	path := findBrowser()
	if path == "" {
		t.Skip("no browser: none of chromium, chromium-browser, google-chrome is in PATH")
	}
	profile := filepath.Join(t.TempDir(), "profile")
	t.Cleanup(func() { removeProfile(t, profile) })
	options := append([]chromedp.ExecAllocatorOption{}, chromedp.DefaultExecAllocatorOptions[:]...)
	options = append(options, chromedp.ExecPath(path), chromedp.UserDataDir(profile), chromedp.WSURLReadTimeout(40*time.Second))
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium does not run as root with a sandbox
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	t.Cleanup(cancel)
	alloc, end := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(end)
	b := &Browser{t: t}
	var closePage context.CancelFunc
	b.ctx, closePage = chromedp.NewContext(alloc, chromedp.WithListener(b.recordEvent))
	t.Cleanup(closePage) // waits for the browser
	if _, err := chromedp.Call(b.ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatalf("start %s: %v", path, err)
	}
	return b
}

func findBrowser() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// removeProfile removes a browser's profile directory. It retries, because the browser's processes may
// still write to the directory while they exit.
func removeProfile(t *testing.T, profile string) {
	t.Helper()
	nodetest.Within(t, 20*time.Second, "the browser's profile is removed", func() (bool, string) {
		if p := findProcess(profile); p != "" {
			return false, "the browser is still running: " + p
		}
		err := os.RemoveAll(profile)
		return err == nil, fmt.Sprint(err)
	})
}

// findProcess returns the command line of a process that uses the profile. It returns "" if there is
// no such process, or no /proc.
func findProcess(profile string) string {
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, line := range lines {
		if raw, err := os.ReadFile(line); err == nil && bytes.Contains(raw, []byte(profile)) {
			return strings.ReplaceAll(string(raw), "\x00", " ")
		}
	}
	return ""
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
	case *cdp.EventExceptionThrown:
		b.console = append(b.console, (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *cdp.EventConsoleAPICalled:
		var args []string
		for _, a := range e.Args {
			args = append(args, string(a.Value))
		}
		b.console = append(b.console, fmt.Sprintf("%s: %s", e.Type, strings.Join(args, " ")))
	case *log.EventEntryAdded:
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
	if _, err := chromedp.Call(b.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}); err != nil {
		b.t.Fatal(err)
	}
}

// Visit loads a page in a window of the given size.
func (b *Browser) Visit(addr string, width, height int64) {
	b.t.Helper()
	b.Run(chromedp.EmulateViewport(width, height), chromedp.Navigate(addr))
}

// Want waits until a JavaScript expression is true in the page. what describes it if the test fails.
func (b *Browser) Want(what, expression string) {
	b.t.Helper()
	nodetest.Within(b.t, 20*time.Second, what, func() (bool, string) {
		isTrue, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err == nil && isTrue {
			return true, ""
		}
		return false, fmt.Sprintf("%s is false (error: %v)\npage: %s", expression, err, b.Text())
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
