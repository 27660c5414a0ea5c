package workflow

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var imageSetting = Setting{
	Name: "image",
	Type: Type{Kind: Text, Pattern: `^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,511}$`, Form: "a container image such as registry.example.com/train:1.2"},
	Doc: "Container image of the step's processes, such as pytorch/pytorch@sha256:DIGEST. The image does not need Weir. " +
		"The step then runs only on a Kubernetes engine. The name is part of the cache key, so give a digest instead of a tag if the step is cached. " +
		"Default: the image of the engine's pod template; for a deploy step, the deployment's current image.",
}

// compileImage compiles the "image" field of a step from its checked value.
func (c *compiler) compileImage(step *weirv1.Step, value any) {
	step.Image, _ = value.(string)
}

// checkImage warns if a cached step names its image by a tag, which can move to other content under the same cache key.
func (w *Workflow) checkImage(step syntax.Field, p *syntax.Reporter) {
	n := step.Value.Get("image")
	image := n.StringValue()
	if n == w.document.root.Get("steps").Get(step.Name).Get("image") { // The compiled step has the values of inputs.
		if i := slices.IndexFunc(w.steps, func(s *weirv1.Step) bool { return s.Name == step.Name && s.Image != "" }); i >= 0 {
			image = w.steps[i].Image
		}
	}
	if cache := step.Value.Get("cache"); cache != nil && cache.Value != false && hasMovableImage(image) && !strings.Contains(image, "${") {
		p.Report(n.At, "image %s: the step cache does not detect when a tag moves to another image; "+
			"name a digest, as in IMAGE@sha256:DIGEST, or set 'cache: false'", image)
	}
}

// hasMovableImage reports whether an image is named by a tag, which may later name another image.
func hasMovableImage(image string) bool { return image != "" && !strings.Contains(image, "@sha256:") }
