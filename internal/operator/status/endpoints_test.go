package status

import (
	"fmt"
	"testing"
)

func requests(fields string) string { return `"requests": {"endpoint": "shop", ` + fields + `}` }

func rejected(n, secondsAgo int) string {
	return running("billing", requests(fmt.Sprintf(`"refused": %d, "rejections": %[1]d, "rejected_seconds": %d`, n, secondsAgo)))
}

func accepted(secondsAgo int) string {
	return running("billing", requests(fmt.Sprintf(`"accepted": 1, "accepted_seconds": %d`, secondsAgo)))
}

func TestEndpointThatOnlyRefuses(t *testing.T) {
	runSituations(t, map[string]situation{
		"two requests":             {rows: []string{rejected(2, 0)}, want: "ok"},
		"three requests":           {rows: []string{rejected(3, 0)}, want: "warning webhooks_refused", text: "webhooks/shop: the last 3 requests"},
		"in two processes":         {rows: []string{rejected(2, 0), rejected(1, 600)}, want: "warning webhooks_refused"},
		"a flood":                  {rows: []string{rejected(1_000_000, 0)}, want: "warning webhooks_refused"},
		"an hour ago":              {rows: []string{rejected(3, 3600)}, want: "ok", text: "the last 3 requests"},
		"after another's delivery": {rows: []string{rejected(3, 0), accepted(600)}, want: "warning webhooks_refused"},
		"before it":                {rows: []string{rejected(3, 600), accepted(0)}, want: "ok"},
		"only other methods":       {rows: []string{running("billing", requests(`"refused": 100`))}, want: "ok"},
	})
}

func TestWebhookWithoutAnIDIsCritical(t *testing.T) {
	const unidentified = `update %s.failed_messages set reason = 'unidentified'`
	runSituations(t, map[string]situation{
		"a webhook": {
			rows: []string{running("billing", readsWebhooks), failedRows("billing", 1, "1 min", "null"), unidentified},
			want: "critical webhooks_unidentified", text: "1 webhook has no ID", advice: "rand.Text()",
		},
		"every webhook": {
			rows: []string{running("billing", readsWebhooks+`, "recent_failed": 20`), failedRows("billing", 20, "1 min", "null"), unidentified},
			want: "critical webhooks_unidentified",
		},
		"a broker's message": {
			rows: []string{running("billing", ""), failedRows("billing", 1, "1 min", "null"), unidentified},
			want: "warning requires_action",
		},
	})
}
