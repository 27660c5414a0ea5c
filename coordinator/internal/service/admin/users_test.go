package admin

import (
	"testing"
	"time"
)

func TestLoginCodeIsSingleUse(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newLoginCodes()
	first, _ := l.add("ada", "", now)
	expired, expiry := l.add("ada", "", now)
	if found, ok := l.redeem(first, now); !ok || found.user != "ada" {
		t.Errorf("first use: %v, %v", found, ok)
	}
	if _, ok := l.redeem(first, now); ok {
		t.Error("a code was accepted twice")
	}
	if _, ok := l.redeem(expired, expiry); ok {
		t.Error("an expired code was accepted")
	}
	if _, ok := l.redeem("", now); ok {
		t.Error("an empty code was accepted")
	}
}

func TestPendingLoginCodesAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newLoginCodes()
	first, _ := l.add("ada", "", now)
	for range maxLogins {
		l.add("bob", "", now)
	}
	if _, ok := l.redeem(first, now); ok || len(l.order) != maxLogins {
		t.Errorf("%d codes are pending; the oldest is accepted: %v", len(l.order), ok)
	}
	l.add("bob", "", now.Add(2*loginTTL))
	if len(l.order) != 1 || len(l.codes) != 1 {
		t.Errorf("%d codes are kept, want 1", len(l.codes))
	}
}

func TestTerminalReceivesTokenOnce(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newTerminalLogins()
	code, pending := l.open("laptop", now)
	if host, ok := l.find(code, now); !ok || host != "laptop" || len(code) != 9 {
		t.Errorf("code %q: got host %q, %v", code, host, ok)
	}
	if token, isPending := l.poll(pending.key, now); token != "" || !isPending {
		t.Errorf("before confirmation: got %q, %v", token, isPending)
	}
	if l.confirm("BBBB-BBBB", "t", now) || !l.confirm(code, "t", now) || l.confirm(code, "another", now) {
		t.Error("admit must succeed exactly once, and only for the right code")
	}
	if token, _ := l.poll(pending.key, now); token != "t" {
		t.Errorf("got token %q, want t", token)
	}
	if token, isPending := l.poll(pending.key, now); token != "" || isPending {
		t.Errorf("second poll with the same key: got %q, %v", token, isPending)
	}
}

func TestPendingTerminalLoginsAreBounded(t *testing.T) {
	now := time.Unix(1e9, 0)
	l := newTerminalLogins()
	first, _ := l.open("laptop", now)
	for range maxLogins {
		l.open("another", now)
	}
	if _, ok := l.find(first, now); ok || len(l.byCode) != maxLogins {
		t.Errorf("%d logins are pending; the oldest is kept: %v", len(l.byCode), ok)
	}
	last, _ := l.open("laptop", now.Add(terminalTTL))
	if _, ok := l.find(last, now.Add(2*terminalTTL)); ok || len(l.byCode) != 1 {
		t.Errorf("%d logins are kept after expiry, want 1", len(l.byCode))
	}
}
