package operator

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/weir-ml/weir/internal/text/credential"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CredentialAdvice is the remedy for a credential in a workflow.
const CredentialAdvice = "store it with 'weir secret set NAME', list NAME under the step's 'secrets' " +
	"(for a script, --set 'STEP.secrets=[\"NAME\"]'), and read the environment variable NAME"

var (
	// credentialOption matches an argument that names a credential, such as --hf-token or wandb.api_key=, up to its value.
	credentialOption = lazyregexp.New(`(?i)^[-+]*(?:[\w.-]*[._-])?(token|password|passwd|pwd|passphrase|secret|(?:api|access|secret|wandb)[_-]?key)(?:=|$)`)
	// passwordOption matches the names whose value is a credential even if it is an ordinary word.
	passwordOption = lazyregexp.New(`(?i)pass(word|wd|phrase)=?$`)
	// tokenizerOption matches the names of a tokenizer's special tokens, and of the position in a paginated list.
	tokenizerOption = lazyregexp.New(`(?i)(^|[^a-z])(bos|eos|pad|unk|sep|cls|mask|stop|start|end|special|placeholder|page|next|continuation)[_-]token`)
	// wordSeparators split an identifier or a name into its words.
	wordSeparators = lazyregexp.New(`[-_./ ]`)
)

// evidence is how strongly an argument suggests a credential.
type evidence int

const (
	noCredential evidence = iota
	// possibleCredential has the name of a credential and a value that may be an ordinary word, as in --token endoftext.
	possibleCredential
	certainCredential
)

// ReportCredentials reports the arguments and variables of a step that are credentials. The messages omit the values.
func ReportCredentials(step syntax.Field, p *syntax.Reporter) {
	visitCredentials(step, certainCredential, func(at syntax.Span, subject string) {
		p.Report(at, "step %s: %s is a credential, and a run shows it to the whole team; %s", step.Name, subject, CredentialAdvice)
	})
}

// WarnOfCredentials is ReportCredentials for the values that may be credentials.
func WarnOfCredentials(step syntax.Field, p *syntax.Reporter) {
	visitCredentials(step, possibleCredential, func(at syntax.Span, subject string) {
		p.Report(at, "step %s: %s looks like a credential, and a run shows it to the whole team; if it is one, %s", step.Name, subject, CredentialAdvice)
	})
}

// ReportKnownCredentials reports the credentials of a known form anywhere in a file, also in its comments.
func ReportKnownCredentials(p *syntax.Reporter) {
	for i, line := range p.Lines {
		if start := credential.Index(line); start >= 0 {
			at := syntax.Span{Line: i + 1, Column: utf8.RuneCountInString(line[:start]) + 1}
			p.Report(at, "this is a credential, and a run shows its workflow to the whole team; %s", CredentialAdvice)
		}
	}
}

// IsCredential reports whether the value of a variable or an input is certainly a credential.
func IsCredential(name, value string) bool {
	return evidenceOf(name+"="+value, "") == certainCredential
}

func visitCredentials(step syntax.Field, want evidence, visit func(at syntax.Span, subject string)) {
	with := step.Value.Get("with")
	if command := with.Get("command"); command != nil {
		var words []string
		var positions []syntax.Span
		for _, argument := range command.Items {
			for word := range strings.FieldsSeq(argument.Text) { // The argument of 'sh -c' is a command line itself.
				words = append(words, word)
				positions = append(positions, argument.At)
			}
		}
		words = append(words, "")
		for i, at := range positions {
			if evidenceOf(words[i], words[i+1]) != want {
				continue
			}
			subject := "an argument"
			if name := credentialOption().FindString(words[i]); name != "" && credential.Index(name) < 0 {
				subject = "the value of " + strings.TrimSuffix(name, "=")
			}
			visit(at, subject)
		}
	}
	for _, variable := range with.Get("environment").FieldsOrNil() {
		if evidenceOf(variable.Name+"="+variable.Value.Text, "") == want {
			visit(variable.At, "the value of "+variable.Name)
		}
	}
}

// evidenceOf examines an argument. next is the argument that follows it.
func evidenceOf(argument, next string) evidence {
	const minLength = 8
	if credential.Index(argument) >= 0 {
		return certainCredential
	}
	name := credentialOption().FindString(argument)
	if name == "" || tokenizerOption().MatchString(name) {
		return noCredential
	}
	value := argument[len(name):]
	if !strings.HasSuffix(name, "=") && strings.HasPrefix(name, "-") && credential.Index(next) < 0 {
		value = next
	}
	value = strings.Trim(value, `"';`)
	switch {
	case len(value) < minLength || strings.ContainsAny(value[:1], "-$<[{/.~`") || strings.ContainsAny(value, " ([") || strings.Contains(value, "${"):
		return noCredential // It is a variable, a special token, a path or an expression.
	case passwordOption().MatchString(name) || hasRandomWord(value):
		return certainCredential
	}
	return possibleCredential
}

// hasRandomWord reports whether a value has a word that looks generated, unlike those of my-secret-v2 or resnet50.
func hasRandomWord(value string) bool {
	const minMixedLength, minLength = 12, 24
	for _, word := range wordSeparators().Split(value, -1) {
		if len(word) >= minLength || (len(word) >= minMixedLength && strings.ContainsFunc(word, unicode.IsDigit)) {
			return true
		}
	}
	return false
}
