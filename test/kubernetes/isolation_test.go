//go:build linux

package kubernetes_test

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/test/kubernetes"
)

// withLibraries returns a program of the host and the shared libraries that it loads from the host's directories.
func (w weir) withLibraries(program string) []kubernetes.File {
	files := []kubernetes.File{{Source: program}}
	for _, match := range regexp.MustCompile(`(?m)\s(/(?:usr/)?lib\S+) \(`).FindAllStringSubmatch(w.Sh("ldd "+program), -1) {
		files = append(files, kubernetes.File{Source: match[1]})
	}
	return files
}

// snoop prints everything that a command can read in its pod, except programs, and what its proxy returns for the keys
// and URLs in $WANTED.
const snoop = `
env
cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline | tr '\0' '\n'
find / -type f -size -1000k ! -name found.txt ! -path '/proc/*' ! -path '/sys/*' ! -path '/usr/*' ! -path '/lib*' ! -path '/dev/*' | xargs cat 2>/dev/null
find /proc/[0-9]*/root/run/weir/settings -type f 2>/dev/null | xargs cat
for key in $(echo "$WANTED" | tr -d @); do
  for op in get list find; do
    curl -sS --unix-socket /run/weir/socket/store -G -X POST --data-urlencode "key=$key" -d bytes=1000000 http://proxy/$op
  done
done
curl -sS --unix-socket /run/weir/socket/store -X POST "http://proxy/list?key=checkpoints/$WEIR_RUN_ID/" -w 'own keys: %{http_code}\n'
`

func testIsolation(w weir) {
	const confidential = "only for team vision\n"
	vision := w.member("vision")
	vision.Sh("weir run watch " + vision.submitCommand(kubernetes.ShellImage, fmt.Sprintf("printf %q > data.txt; cat data.txt", confidential), "files: {data: data.txt}"))

	w.AddImage("local.test/curl:1", w.withLibraries("/usr/bin/curl")...)
	storage := w.Sh("echo $STORAGE")
	digest := sha256.Sum256([]byte(confidential)) // The leader rejects a workflow that spells it out.
	wanted := fmt.Sprintf("objects/%x@%x objects/ holders/ logs/ checkpoints/ models/ raft/ runs/ audit/ engine/ %s",
		digest[:16], digest[16:], edit.First(storage, "?", "/logs/*?"))
	ads := w.member("ads")
	run := ads.submitCommand("local.test/curl:1", "{ "+snoop+" } > found.txt", fmt.Sprintf("files: {found: found.txt}\n      environment: {WANTED: %q}", wanted))
	found := ads.Sh(fmt.Sprintf("weir run watch %[1]s >&2; weir run fetch %[1]s main.found found.txt >&2; cat found.txt", run))

	for _, text := range []string{"WEIR_RUN_ID=", `"settings":`, "own keys: 200", "object not found", "steps cannot read by URL"} {
		if !strings.Contains(found, text) {
			w.t.Errorf("the command did not look everywhere: its findings lack %q:\n%.5000s", text, found)
		}
	}
	w.requireNoSecrets(found, confidential)
}

// requireNoSecrets fails if the output of snoop has a credential, a listing of the store, or one of the given strings.
func (w weir) requireNoSecrets(found string, confidential ...string) {
	w.t.Helper()
	clusterSecret := w.Sh("kubectl -n weir get secret weir -o jsonpath='{.data.WEIR_TOKEN}' | base64 -d")
	for _, text := range append(confidential, kubernetes.SecretKey, kubernetes.AccessKey, clusterSecret, `"Key":`, "eyJhbGci") {
		if i := strings.Index(found, text); i >= 0 {
			w.t.Errorf("user code found %q in: %s", text, found[max(i-200, 0):min(i+200, len(found))])
		}
	}
}
