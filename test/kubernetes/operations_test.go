//go:build linux

package kubernetes_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/kubernetes"
)

// underLoad calls work while clients send predictions through the Service, and fails if any request does. They verify
// the certificate and never retry. One keeps its connection, and one opens a new one for each request. plugins are further
// deployments to call, which serve pluginWorkflow's model.
func (w weir) underLoad(withAPI bool, work func(), plugins ...string) {
	w.t.Helper()
	w.underLoadAt(predictionsURL, withAPI, work, plugins...)
}

// underLoadAt is like underLoad, but sends the predictions to an endpoint.
func (w weir) underLoadAt(endpoint string, withAPI bool, work func(), plugins ...string) {
	w.t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(w.Sh("weir api --certificate")))
	token := w.Sh("weir api --token")
	type call struct{ method, url, body string }
	calls := []call{{"POST", endpoint + "/v1/models/digits:predict", `{"instances": [[` + zero + `]]}`}}
	for _, name := range plugins {
		calls = append(calls, call{"POST", endpoint + "/v1/models/" + name + ":predict", `{"instances": [[1]]}`})
	}
	if withAPI {
		calls = append(calls, call{"GET", "https://weir.weir.svc:7070/api/v1/runs", ""})
	}
	ctx, stop := context.WithCancel(w.t.Context())
	var clients sync.WaitGroup
	var sent, failed atomic.Int64
	for _, c := range calls {
		for _, keepAlive := range []bool{true, false} {
			client := &http.Client{Timeout: hang.Timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: !keepAlive}}
			clients.Go(func() {
				defer client.CloseIdleConnections()
				for wait.Sleep(ctx, 50*time.Millisecond) {
					sent.Add(1)
					if err := send(client, c.method, c.url, c.body, token); err != nil && failed.Add(1) <= 10 {
						w.t.Errorf("%s, keep-alive %v: %v", time.Now().Format(time.TimeOnly), keepAlive, err)
					}
				}
			})
		}
	}
	defer func() {
		stop()
		clients.Wait()
		w.t.Logf("%d of %d requests failed", failed.Load(), sent.Load())
		if failed.Load() > 0 {
			events, err := w.Try("kubectl -n weir get events -o custom-columns=TIME:lastTimestamp,OBJECT:involvedObject.name,MESSAGE:message")
			w.t.Log(events, err, w.Describe())
		}
	}()
	work()
}

func send(client *http.Client, method, url, body, token string) error {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, content)
	}
	return err
}

const awaitRollouts = "for name in sts/weir sts/weir-serving deploy/weir-engine; do kubectl -n weir rollout status $name; done"

// inventory returns what the cluster must not lose.
func (w weir) inventory() string {
	return w.Sh(`weir run ls -o name; weir model ls -o name; weir deployment ls -o name; weir run logs 1 | sha256sum; weir predict digits ` + zero)
}

// One model takes longer to load than a gateway holds a request. Only code can be that slow here, so the agents accept it.
func TestRestartAndRestore(t *testing.T) {
	soak.Only(t)
	w := weir{kubernetes.Start(t), t}
	const allowCode = "--set-json 'serving.extraArgs=[\"--label=user-code=allow\"]' --wait"
	w.useImageWithShell("shell", os.Getenv("WEIR_TEST_BINARY"), edit.First(w.commands(installPage, "Install")[0], "--wait", allowCode))
	w.logIn(w.Sh(w.commands(installPage, "Log in")[0]))
	w.Sh(w.commands(installPage, "Call a model")[0])
	w.run("a rolling restart fails no request, even for a slow sole replica", func(w weir) {
		w.trainPlugin("slow", "sleep 35")
		w.Sh("weir deploy slow@1 --name in-pod --no-wait --image " + kubernetes.ShellImage + "; weir deploy slow@1 --name on-agent --isolated")
		w.Await("weir predict in-pod 1; weir deployment show on-agent | grep 'on weir-serving-. is ready'")
		w.underLoad(true, func() {
			w.Sh("kubectl -n weir rollout restart sts/weir sts/weir-serving deploy/weir-engine\n" + awaitRollouts)
		}, "on-agent", "in-pod")
		w.requireNoCrashes()
		if audit := w.Sh("weir admin audit"); strings.Contains(audit, "JoinCluster") {
			w.t.Errorf("the restart changed no member, but is in the audit log:\n%s", audit)
		}
	})
	w.run("coordinators with empty volumes restore the cluster", func(w weir) {
		before := w.inventory()
		w.AddVolumes()
		w.underLoad(false, func() { t.Log(w.Sh(w.commands("backup.md", "Restore into a StatefulSet")[0])) })
		if after := w.inventory(); after != before {
			w.t.Errorf("before:\n%s\nafter:\n%s", before, after)
		}
		w.Sh("weir run watch " + w.submitCommand(kubernetes.ShellImage, "true", ""))
		w.requireNoCrashes()
	})
}

func TestUpgradeFromManifests(t *testing.T) {
	soak.Only(t)
	w := weir{kubernetes.Start(t), t}
	w.AddWeirImage("local.test/weir:old", release.Build(t, release.Latest()))
	w.Sh(edit.First(w.commands(installPage, "Install")[0], "\nhelm install", ` --from-literal=WEIR_STORAGE="$STORAGE"`+"\n# helm install"))
	// Both sets of manifests get the requests that fit on two CPUs.
	const shrink = `s/cpu: 500m/cpu: 50m/; s/cpu: "1"/cpu: 50m/; s/cpu: 100m/cpu: 50m/`
	w.Sh(fmt.Sprintf(`for name in coordinators engine serving; do git -C deploy/ show %s:deploy/kubernetes/$name.yaml; echo ---; done |
		sed 's#image: weir$#image: local.test/weir:old#; %s' |
		kubectl apply --server-side -f -`, release.Latest(), shrink) + "\n" + awaitRollouts)
	w.logIn(w.Sh(`WEIR_ADDR=weir.weir.svc:7070 WEIR_TOKEN=$(kubectl -n weir get secret weir -o jsonpath='{.data.WEIR_TOKEN}' | base64 -d) \
		weir token create --user ada --team everywhere --role admin`))
	digest := w.output(w.submit("examples/digits/digits.yaml"), "train.digest")
	running := w.submitCommand(kubernetes.ShellImage, "until [ -e /tmp/finish ]; do sleep 1; done", "")
	pod := w.Await("kubectl -n weir-tasks get pods --field-selector status.phase=Running -o name | grep command")
	before := w.inventory()

	w.Sh("IMAGE=" + kubernetes.WeirImage + "\n" + edit.First(w.commands(installPage, "Install without Helm")[0], "| kubectl", "| sed '"+shrink+"' | kubectl") + awaitRollouts)
	if after := w.inventory(); after != before {
		t.Errorf("before:\n%s\nafter:\n%s", before, after)
	}
	w.Sh(fmt.Sprintf("kubectl -n weir-tasks exec %s -c task -- sh -c 'echo > /tmp/finish'; weir run watch %s", pod, running))
	w.underLoad(true, func() {
		if got := w.output(w.submit("examples/digits/digits.yaml --fresh"), "train.digest"); got != digest {
			t.Errorf("the digest is %s, and was %s before the upgrade", got, digest)
		}
		w.writeValues("")
		w.Write("values.yaml", edit.First(w.Sh("cat values.yaml"), "storageClass: local, ", ""))
		w.Sh(w.commands(installPage, "Upgrade and restart")[1] + awaitRollouts)
	})
	w.requireNoCrashes()
}
