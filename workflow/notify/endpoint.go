package notify

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	maxURLBytes = 2048

	// SecretPrefix starts a signing secret. The key follows in base64, and has minKeyBytes to maxKeyBytes.
	SecretPrefix = "whsec_"
	minKeyBytes  = 24
	maxKeyBytes  = 64
)

// Endpoint is the secret part of a destination. It is stored as encrypted JSON.
type Endpoint struct {
	URL string `json:"url"`
	// Key signs the requests; empty for none.
	Key []byte `json:"key,omitempty"`
}

// ParseEndpoint validates a webhook URL and an optional signing secret. origin is the URL's scheme and host. Errors
// quote neither argument, because they reach the audit log.
func ParseEndpoint(address, signingSecret string) (e Endpoint, origin string, err error) {
	u, err := ParseURL(address)
	if err != nil {
		return Endpoint{}, "", fmt.Errorf("url: %w", err)
	}
	e.URL = address
	if signingSecret != "" {
		encoded, hasPrefix := strings.CutPrefix(signingSecret, SecretPrefix)
		if e.Key, err = base64.StdEncoding.DecodeString(encoded); !hasPrefix || err != nil || len(e.Key) < minKeyBytes || len(e.Key) > maxKeyBytes {
			return Endpoint{}, "", fmt.Errorf("signing secret: invalid; use %s followed by %d to %d random bytes in base64",
				SecretPrefix, minKeyBytes, maxKeyBytes)
		}
	}
	return e, u.Scheme + "://" + u.Host, nil
}

// ParseURL parses an absolute http or https URL.
func ParseURL(address string) (*url.URL, error) {
	if len(address) > maxURLBytes {
		return nil, fmt.Errorf("has %d bytes; the limit is %d", len(address), maxURLBytes)
	}
	u, err := url.Parse(address)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || strings.ContainsAny(address, " <>|") {
		return nil, errors.New("invalid; use the form https://HOST/PATH, with special characters percent-encoded")
	}
	return u, nil
}

// Request returns the headers and the body of one attempt to deliver n. consoleURL is the base of the link.
func (e Endpoint) Request(n *weirv1.Notification, format, consoleURL string, now time.Time) (header map[string]string, body []byte) {
	body = render(n, format, consoleURL)
	timestamp := strconv.FormatInt(now.Unix(), 10)
	header = map[string]string{"Content-Type": "application/json", "Idempotency-Key": n.Id, "Webhook-Id": n.Id, "Webhook-Timestamp": timestamp}
	if len(e.Key) > 0 {
		header["Webhook-Signature"] = sign(e.Key, n.Id, timestamp, body)
	}
	return header, body
}

// sign returns the symmetric signature of the Standard Webhooks specification, version 1.
func sign(key []byte, id, timestamp string, body []byte) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
