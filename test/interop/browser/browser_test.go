package browser

import (
	"cmp"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-rod/rod"
	"github.com/go-rod/rod/lib/launcher"
	"github.com/go-rod/rod/lib/proto"
	"github.com/stretchr/testify/require"

	"github.com/ackafter/ackafter/internal/dev/testutil/fleet"
	"github.com/ackafter/ackafter/internal/dev/testutil/operatortest"
	"github.com/ackafter/ackafter/internal/dev/testutil/pgtest"
	"github.com/ackafter/ackafter/internal/dev/testutil/servers"
	"github.com/ackafter/ackafter/ui"
)

var screenshots = flag.String("screenshots", "", "write pictures into this directory")

func TestMain(m *testing.M) {
	fleet.Main(nil)
	m.Run()
}

func startBrowser(t *testing.T, options ...func(*launcher.Launcher)) *rod.Browser {
	onPath, _ := launcher.LookPath()
	program := cmp.Or(os.Getenv("CHROMIUM"), onPath)
	if program == "" {
		servers.Unavailable(t, "Chromium is not installed (apt install chromium; brew install --cask google-chrome; or set CHROMIUM)")
	}
	l := launcher.New().Bin(program).Leakless(false).NoSandbox(os.Geteuid() == 0).
		Set("hide-scrollbars").Set("disable-gpu").Set("disable-quic").Set("disable-component-update").Set("no-proxy-server").
		Set("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
	for _, configure := range options {
		configure(l)
	}
	address, err := l.Launch()
	require.NoError(t, err)
	t.Cleanup(func() { l.Kill(); l.Cleanup() })
	browser := rod.New().ControlURL(address).NoDefaultDevice()
	require.NoError(t, browser.Connect())
	return browser
}

// tab is a browser tab on the web UI of a fixture, mounted under a prefix.
type tab struct {
	*rod.Page
	*operatortest.Fixture
	t      *testing.T
	home   string
	server *httptest.Server
}

func newTab(t *testing.T, page *rod.Page, middleware ...func(http.Handler) http.Handler) *tab {
	fixture := operatortest.New(t, pgtest.New(t))
	handler, err := ui.New(fixture.Pool, ui.Config{Schema: fixture.Schema, Actor: func(*http.Request) string { return "on-call" }})
	require.NoError(t, err)
	mounted := http.StripPrefix("/admin/inbox", handler)
	for _, wrap := range middleware {
		mounted = wrap(mounted)
	}
	server := httptest.NewServer(mounted)
	t.Cleanup(server.Close)
	page = page.Timeout(3 * time.Minute).WithPanic(func(err any) { require.FailNow(t, "browser", "%v", err) })
	return &tab{Page: page, Fixture: fixture, t: t, home: server.URL + "/admin/inbox", server: server}
}

// open navigates to address. It also consumes the load event, which arrives after MustWaitLoad returns and
// which follow could mistake for that of the next page.
func (b *tab) open(address string) {
	loaded := b.WaitEvent(&proto.PageLoadEventFired{})
	b.MustNavigate(address).MustWaitLoad()
	loaded()
}

// follow clicks the link or button whose text matches, and waits for the next page.
func (b *tab) follow(text string) {
	loaded := b.WaitEvent(&proto.PageLoadEventFired{})
	b.MustElementR("a, button", text).MustClick()
	loaded()
}

func (b *tab) lookUp(id string) {
	b.MustElement("header input").MustInput(id)
	b.follow("Look up")
}

func (b *tab) requireText(selector, want string) {
	b.t.Helper()
	require.Contains(b.t, b.MustElement(selector).MustText(), want)
}

func (b *tab) title() string { return b.MustEval("() => document.title").Str() }

func (b *tab) screenshot(name, scheme string) {
	if *screenshots == "" {
		return
	}
	media := proto.EmulationSetEmulatedMedia{Features: []*proto.EmulationMediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
	require.NoError(b.t, media.Call(b.Page))
	b.MustScreenshotFullPage(filepath.Join(*screenshots, name+".png"))
}

// screenshotOfWindow does not change the scroll position, unlike screenshot.
func (b *tab) screenshotOfWindow(name string) {
	if *screenshots != "" {
		b.MustScreenshot(filepath.Join(*screenshots, name+".png"))
	}
}
