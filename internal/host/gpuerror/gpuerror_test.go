package gpuerror

import "testing"

func TestFindSeparatesHardwareErrorsFromThoseOfPrograms(t *testing.T) {
	const ecc = "uncorrectable ECC error encountered"
	for text, want := range map[string]string{
		"Traceback:\ntorch.AcceleratorError: CUDA error: " + ecc + "\nadvice":  ecc,
		"NCCL WARN Cuda failure '" + ecc + "'":                                 ecc,
		"[rank5]: RuntimeError: CUDA error: unspecified launch failure":        "unspecified launch failure",
		"CUDA_ERROR_NVLINK_UNCORRECTABLE: uncorrectable NVLink error detected": "uncorrectable NVLink error detected",

		"CUDA error: device-side assert triggered":             "",
		"CUDA error: an illegal memory access was encountered": "",
		"CUDA error: hardware stack error":                     "",
		"torch.OutOfMemoryError: CUDA out of memory":           "",
		"using CUDA\nthe database is busy or unavailable":      "",
	} {
		if got := Find(text); got != want {
			t.Errorf("Find(%q) = %q, want %q", text, got, want)
		}
	}
}
