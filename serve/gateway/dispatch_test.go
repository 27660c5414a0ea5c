package gateway_test

import (
	"fmt"
	"strings"
	"testing"
)

// With min_version, a client that has seen a checkpoint of a followed training job never gets an older one.
func TestRequestsWaitForTheirCheckpoint(t *testing.T) {
	c := start(t)
	c.process(echo)
	live := c.deploy("live", 400, 1)
	live.Version.Point = "17.1.400"
	c.publish()
	const path = "/v2/models/live/infer"
	c.await(path, "live infer 400 ")
	minValue := func(point string) string { return fmt.Sprintf(`{"parameters": {"min_version": %q}}`, point) }
	for point, want := range map[string]string{
		"17.1.300": "200 live infer 400 ", "17.1.400": "200 live infer 400 ",
		"400": "400 {\"error\":\"min_version must be a checkpoint", "18.1.400": "400 {\"error\":\"live is serving step 400 of run 17",
		"17.1.401": "503 {\"error\":\"live is serving checkpoint 17.1.400 and has not loaded 17.1.401 yet",
	} {
		code, header, body := c.send("POST", path, minValue(point))
		if got := fmt.Sprint(code, " ", body); !strings.HasPrefix(got, want) || (code == 503 && header.Get("Retry-After") == "") {
			t.Errorf("min_version %s: got %s, want %s", point, got, want)
		}
	}
	responses := make(chan string, 1)
	go func() {
		for {
			if code, _, body := c.send("POST", path, minValue("17.2.350")); code != 503 {
				responses <- body
				return
			}
		}
	}()
	next := servedVersion("live", 360) // The training job rolled back, so this is a new lineage.
	next.Point = "17.2.360"
	live.Version = next
	c.publish()
	if got := <-responses; !strings.HasPrefix(got, "live infer 360 ") {
		t.Errorf("after the switch: %s", got)
	}
}
