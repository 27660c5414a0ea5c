package notify

import (
	"encoding/json"
	"net/url"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow/wording"
)

// The formats of a destination.
const (
	FormatJSON  = "json"
	FormatSlack = "slack"
)

// MaxCauseBytes limits the cause of a notification, which can contain users' text. Slack accepts 3,000 characters in a
// section, and escaping can make a text five times as long.
const MaxCauseBytes = 590

// Excerpt shortens a cause to MaxCauseBytes.
func Excerpt(cause string) string {
	cause = strings.ToValidUTF8(cause, "\uFFFD")
	if len(cause) <= MaxCauseBytes {
		return cause
	}
	return humanize.Excerpt(cause, MaxCauseBytes-len("…"))
}

// payload is the body in the JSON format. Its envelope is the one that Standard Webhooks recommends.
type payload struct {
	ID        string      `json:"id"`
	Type      string      `json:"type"`
	Timestamp time.Time   `json:"timestamp"`
	Data      payloadData `json:"data"`
}

type payloadData struct {
	Title       string    `json:"title"`
	Cause       string    `json:"cause"`
	Link        string    `json:"link"`
	Team        string    `json:"team,omitempty"`
	Workflow    string    `json:"workflow,omitempty"`
	Run         uint64    `json:"run,omitempty"`
	RunID       string    `json:"run_id,omitempty"`
	Step        string    `json:"step,omitempty"`
	Schedule    string    `json:"schedule,omitempty"`
	ScheduledAt time.Time `json:"scheduled_at,omitzero"`
	// Dropped counts the triggers from ScheduledAt to DroppedThrough that started no run.
	Dropped        uint64    `json:"dropped,omitempty"`
	DroppedThrough time.Time `json:"dropped_through,omitzero"`
	Deployment     string    `json:"deployment,omitempty"`
	Model          string    `json:"model,omitempty"`
	Version        uint64    `json:"version,omitempty"`
	Outcome        string    `json:"outcome,omitempty"`
}

// render returns the request body for a notification.
func render(n *weirv1.Notification, format, consoleURL string) []byte {
	data := payloadData{
		Title: n.Title, Cause: n.Cause, Link: strings.TrimRight(consoleURL, "/") + consolePath(n), Team: n.Team,
		Workflow: n.Workflow, Run: n.Run, RunID: n.RunId, Step: n.Step, Schedule: n.Schedule,
		Deployment: n.Deployment, Model: n.Model, Version: n.Version, Outcome: n.Outcome,
	}
	if n.Event != Approval { // That text is the user's own.
		data.Cause = Excerpt(wording.Display(n.Cause))
	}
	data.Dropped = n.Dropped
	if n.Dropped > 0 {
		data.DroppedThrough = n.DroppedThrough.AsTime()
	}
	if n.ScheduledAt != nil {
		data.ScheduledAt = n.ScheduledAt.AsTime()
	}
	var message any = payload{ID: n.Id, Type: n.Event, Timestamp: n.Time.AsTime(), Data: data}
	if format == FormatSlack {
		message = slackMessage(data)
	}
	body, _ := json.Marshal(message) // It has only strings, integers and the times of log entries.
	return body
}

// consolePath returns the console's page for the subject of a notification.
func consolePath(n *weirv1.Notification) string {
	switch {
	case n.Run != 0:
		return "/runs/" + strconv.FormatUint(n.Run, 10)
	case n.Deployment != "":
		return "/serving/" + url.PathEscape(n.Deployment)
	case n.Schedule != "":
		return "/schedules?name=" + url.QueryEscape(n.Schedule)
	}
	return "/"
}

// slackEscaper escapes the three control characters of Slack, of which all mentions and links are made.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// slackMessage returns the body for one of Slack's incoming webhooks. The cause appears only in a plain_text object,
// in which Slack interprets no formatting, mentions or emoji. The top-level text, which push notifications show, has only
// the title, which consists of validated names.
func slackMessage(data payloadData) map[string]any {
	type object = map[string]any
	title := slackEscaper.Replace(data.Title)
	blocks := []object{{"type": "section", "text": object{
		"type": "mrkdwn", "verbatim": true, "text": "*<" + slackEscaper.Replace(data.Link) + "|" + title + ">*",
	}}}
	if strings.TrimSpace(data.Cause) != "" { // Slack rejects an empty text.
		blocks = append(blocks, object{"type": "section", "text": object{"type": "plain_text", "emoji": false, "text": slackEscaper.Replace(data.Cause)}})
	}
	return object{"text": title, "mrkdwn": false, "blocks": blocks, "unfurl_links": false, "unfurl_media": false}
}
