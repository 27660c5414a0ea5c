package imported

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
)

// This file imports the directories that save_pretrained of Transformers writes.

var (
	pretrainedWeights = regexp.MustCompile(`^((adapter_)?model(-\d+-of-\d+)?\.safetensors|(adapter|pytorch)_model(-\d+-of-\d+)?\.bin)$`)
	// pretrainedSettings matches the files of configurations and tokenizers. Code, data and the state of Trainer stay behind.
	pretrainedSettings = regexp.MustCompile(`^(1_Pooling/config\.json|(\w*config\w*|modules|tokenizer|special_tokens_map|added_tokens|[\w.]+\.index)\.json|` +
		`(\w*vocab|merges|dict)\.(json|txt)|[\w.]+\.(model|codes|spm|tiktoken))$`)
	trainerCheckpoint = regexp.MustCompile(`(^|/)checkpoint-\d+(/|$)`)
)

// probeImage is a plain PPM file with two by two pixels.
const probeImage = "P3 2 2 255 0 0 0 255 0 0 0 255 0 0 0 255\n"

// findPretrained returns the relative names of the directories of save_pretrained at or below root. If root is one, it is the
// only result.
func findPretrained(root string) (dirs []string) {
	files, _ := listFiles(root + "/") // The slash follows a link. The caller reports a directory without a model.
	for name := range files {
		dir := path.Dir(name)
		hasConfig := files[path.Join(dir, "config.json")] != "" || files[path.Join(dir, "adapter_config.json")] != ""
		if hasConfig && pretrainedWeights.MatchString(path.Base(name)) {
			dirs = append(dirs, dir)
		}
	}
	if slices.Contains(dirs, ".") {
		return []string{"."}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// choosePretrained returns the only one of dirs that is not a checkpoint of Trainer.
func choosePretrained(dirs []string) (string, error) {
	final := slices.DeleteFunc(slices.Clone(dirs), trainerCheckpoint.MatchString)
	switch {
	case len(dirs) == 0:
		return "", fmt.Errorf("runtime %s needs a directory that save_pretrained has written, without symbolic links", foreign.Transformers)
	case len(final) == 0:
		return "", fmt.Errorf("it has only checkpoints; call trainer.save_model, or specify the path %.500s", humanize.List(dirs, "or"))
	case len(final) > 1:
		return "", fmt.Errorf("it has several models; specify the path %.500s", humanize.List(final, "or"))
	}
	return final[0], nil
}

// pretrainedFiles returns the local paths of the files that the model in or below root needs, by name, and its relative directory.
func pretrainedFiles(root string) (paths map[string]string, dir string, err error) {
	if dir, err = choosePretrained(findPretrained(root)); err != nil {
		return nil, "", err
	}
	paths, err = listFiles(filepath.Join(root, dir) + "/")
	hasSafetensors := paths["model.safetensors"] != "" || paths["model.safetensors.index.json"] != ""
	maps.DeleteFunc(paths, func(name, _ string) bool {
		isNeeded := pretrainedWeights.MatchString(name) || pretrainedSettings.MatchString(name) || name == model.LockFile
		return !isNeeded || (hasSafetensors && strings.HasPrefix(name, "pytorch_model"))
	})
	return paths, dir, err
}

// withCheckedFiles adds the files of dir that the runtime checks at registration. They are not stored, because it accepts
// only their default settings.
func withCheckedFiles(paths map[string]string, dir string) map[string]string {
	all := maps.Clone(paths)
	for _, name := range []string{"2_Normalize/config.json", "sentence_xlm-roberta_config.json"} {
		file := filepath.Join(dir, filepath.FromSlash(name))
		if info, err := os.Lstat(file); err == nil && info.Mode().IsRegular() {
			all[name] = file
		}
	}
	return all
}

// enclosingModules returns the path of the modules.json of Sentence Transformers if the relative directory dir is only one
// of its modules, and otherwise "".
func enclosingModules(root, dir string) string {
	file := filepath.Join(root, path.Dir(dir), "modules.json")
	if _, err := os.Stat(file); err != nil || dir == "." {
		return ""
	}
	return file
}

func inspectPretrained(ctx context.Context, root, lock string) (*Found, error) {
	paths, dir, err := pretrainedFiles(root)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", root, err)
	}
	subject := filepath.Join(root, dir)
	if paths["adapter_config.json"] != "" {
		return nil, fmt.Errorf("%s: it has an adapter without its base model; save model.merge_and_unload() to another directory", subject)
	}
	if lock != "" {
		paths[model.LockFile] = lock
	}
	if modules := enclosingModules(root, dir); modules != "" {
		return nil, fmt.Errorf("%s: it gives the Transformer the path %s, which Weir does not apply; "+
			"load the model with SentenceTransformer, and save it to another directory", modules, path.Base(dir))
	}
	p, err := startWithFiles(ctx, withCheckedFiles(paths, subject), foreign.Transformers)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", subject, err)
	}
	defer p.Close() // A close error does not affect the result.
	found := &Found{
		Description: foreign.Description{Runtime: foreign.Transformers, Settings: p.loaded.Settings, Verification: p.loaded.Verification},
		Paths:       paths, examples: map[string][]byte{"image": []byte(probeImage), "text": []byte("A short sentence.")},
		Notes: p.loaded.Notes, Warnings: append(p.loaded.Defects, p.loaded.Warnings...),
	}
	if dir != "." {
		found.Notes = append(found.Notes, "the model is the directory "+dir)
	}
	if err := found.runProbes(ctx, p, 0); err != nil {
		return nil, fmt.Errorf("%s: the model fails on synthetic records: %w", subject, err)
	}
	if err := found.Description.DescribeScores(func(name string) ([]byte, error) { return os.ReadFile(paths[name]) }); err != nil {
		return nil, fmt.Errorf("%s: %w", subject, err)
	}
	s := found.Description.Signature
	if _, err := FindOutputs(s, len(s.Classes)); err == nil {
		s.Label = "label" // the column that Trainer reads
	}
	return found, nil
}
