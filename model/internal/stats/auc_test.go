package stats

import "testing"

func TestPairsOfTenBillionRecordsDoNotOverflow(t *testing.T) {
	const perClass, parts = 5_000_000_000, 10
	var twicePairs wideCount
	for range parts {
		twicePairs.add(2 * perClass * perClass / parts)
	}
	if got := twicePairs.float(); got != 2*perClass*perClass {
		t.Errorf("counted %g, want 5e19", got)
	}
}
