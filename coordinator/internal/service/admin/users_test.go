package admin

import (
	"testing"
	"time"
)

func TestACodeOpensOnce(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newLogins()
	first, _ := l.add("ada", "", now)
	late, until := l.add("ada", "", now)
	if found, ok := l.use(first, now); !ok || found.user != "ada" {
		t.Errorf("the first browser: %v, %v", found, ok)
	}
	if _, ok := l.use(first, now); ok {
		t.Error("a second browser came in with the same code")
	}
	if _, ok := l.use(late, until); ok {
		t.Error("a code still opens when its time is over")
	}
	if _, ok := l.use("", now); ok {
		t.Error("no code opens")
	}
}

func TestCodesThatWaitAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newLogins()
	first, _ := l.add("ada", "", now)
	for range maxLogins {
		l.add("bob", "", now)
	}
	if _, ok := l.use(first, now); ok || len(l.order) != maxLogins {
		t.Errorf("%d codes wait, the oldest one opens: %v", len(l.order), ok)
	}
	l.add("bob", "", now.Add(2*loginTime))
	if len(l.order) != 1 || len(l.codes) != 1 {
		t.Errorf("%d codes are kept, of which 1 is good", len(l.codes))
	}
}

func TestATerminalGetsItsTokenOnce(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newTerminals()
	code, opened := l.open("laptop", now)
	if host, ok := l.find(code, now); !ok || host != "laptop" || len(code) != 9 {
		t.Errorf("%q is at %q, %v", code, host, ok)
	}
	if token, waits := l.take(opened.key, now); token != "" || !waits {
		t.Errorf("before anybody lets it in the terminal has %q, %v", token, waits)
	}
	if l.admit("BBBB-BBBB", "t", now) || !l.admit(code, "t", now) || l.admit(code, "another", now) {
		t.Error("one code lets one terminal in, once")
	}
	if token, _ := l.take(opened.key, now); token != "t" {
		t.Errorf("the terminal gets %q", token)
	}
	if token, waits := l.take(opened.key, now); token != "" || waits {
		t.Errorf("a second one with the same key gets %q, %v", token, waits)
	}
}

func TestTerminalsThatWaitAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newTerminals()
	first, _ := l.open("laptop", now)
	for range maxLogins {
		l.open("another", now)
	}
	if _, ok := l.find(first, now); ok || len(l.byCode) != maxLogins {
		t.Errorf("%d terminals wait, the oldest too: %v", len(l.byCode), ok)
	}
	last, _ := l.open("laptop", now.Add(terminalTime))
	if _, ok := l.find(last, now.Add(2*terminalTime)); ok || len(l.byCode) != 1 {
		t.Errorf("%d terminals are kept when their time is over", len(l.byCode))
	}
}
