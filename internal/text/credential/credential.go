// Package credential recognizes credentials by their form. The Python module weir._client.private has the same pattern.
package credential

import (
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// Token is the pattern of the tokens of Hugging Face, GitHub, GitLab, OpenAI, Anthropic, Slack and Weir, and of AWS access keys.
const Token = `hf_[A-Za-z0-9]{30,}|gh[pousr]_[A-Za-z0-9]{30,}|github_pat_\w{40,}|glpat-[\w-]{20,}|` +
	`sk-[A-Za-z0-9]{32,}|sk-(?:proj|ant|svcacct)-[\w-]{32,}|xox[bp]-[0-9]{8,}-[\w-]{20,}|AKIA[A-Z0-9]{16}|` +
	`[a-z2-7]{32}\.[a-z2-7]{8}\.[a-z2-7]{26}\b`

// known also matches a URL with a password that is no placeholder.
var known = lazyregexp.New(`://[^/\s:@]+:[^/\s@${}<>*]+@|\b(?:` + Token + `)`)

// Index returns the position of the first token or URL with a password in text, or -1.
func Index(text string) int {
	for _, match := range known().FindAllStringIndex(text, -1) {
		if !strings.HasPrefix(text[match[1]:], "sha256:") { // An image such as docker://ubuntu:24.04@sha256:… has no password.
			return match[0]
		}
	}
	return -1
}
