package operator

import (
	"strings"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var (
	// credentialOption matches an argument that names a credential, such as --hf-token or wandb.api_key=, up to its value.
	credentialOption = lazyregexp.New(`(?i)^[-+]*(?:[\w.-]*[._-])?(token|password|passwd|pwd|passphrase|secret|(?:api|access|secret|wandb)[_-]?key)(?:=|$)`)
	// tokenizerOption matches the names of a tokenizer's special tokens.
	tokenizerOption = lazyregexp.New(`(?i)(^|[^a-z])(bos|eos|pad|unk|sep|cls|mask|stop|start|end)[_-]token`)
	// knownCredential matches a URL with a password, and the tokens of Hugging Face, GitHub, GitLab, OpenAI and AWS.
	knownCredential = lazyregexp.New(`://[^/\s:@]+:[^/\s@$]+@|` +
		`\b(hf_[A-Za-z0-9]{30,}|gh[pousr]_[A-Za-z0-9]{30,}|glpat-[\w-]{20,}|sk-[\w-]{32,}|AKIA[A-Z0-9]{16})`)
)

// warnOfCredentials warns of arguments and variables that look like credentials. Both are stored with their run, and visible to the whole team.
func warnOfCredentials(step syntax.Field, p *syntax.Reporter) {
	const advice = "store the value with 'weir secret set NAME', list NAME under the step's 'secrets', and read it from the environment"
	with := step.Value.Get("with")
	if command := with.Get("command"); command != nil {
		for i, argument := range command.Items {
			next := ""
			if i+1 < len(command.Items) {
				next = command.Items[i+1].Text
			}
			if passesCredential(argument.Text, next) {
				p.Report(argument.At, "this argument looks like a credential, and the run stores and shows its command; %s", advice)
			}
		}
	}
	if environment := with.Get("environment"); environment != nil {
		for _, variable := range environment.Fields {
			if passesCredential(variable.Name+"="+variable.Value.Text, "") {
				p.Report(variable.At, "%s looks like a credential, and the run stores and shows its 'environment'; %s", variable.Name, advice)
			}
		}
	}
}

func passesCredential(argument, next string) bool {
	const minLength = 8
	if knownCredential().MatchString(argument) {
		return true
	}
	name := credentialOption().FindString(argument)
	if name == "" || tokenizerOption().MatchString(name) {
		return false
	}
	value := argument[len(name):]
	if !strings.HasSuffix(name, "=") && strings.HasPrefix(name, "-") && !knownCredential().MatchString(next) {
		value = next
	}
	// A variable, a special token or a path is no credential.
	return len(value) >= minLength && !strings.ContainsAny(value[:1], "-$<[/.") && !strings.Contains(value, " ")
}
