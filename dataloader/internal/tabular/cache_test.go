package tabular

import "testing"

// Zero is a special case, because it is also the key of an empty slot.
func TestCacheHitsOnlyAfterStore(t *testing.T) {
	for _, key := range []uint64{0, 1, 1 << 63} {
		c := NewCache(1)
		words, hitBeforeStore := c.Find(key, nil)
		words[0] = 42
		c.Store(key, nil)
		words, hitAfterStore := c.Find(key, nil)
		c.Invalidate(key)
		if _, hitAfterInvalidate := c.Find(key, nil); hitBeforeStore || !hitAfterStore || words[0] != 42 || hitAfterInvalidate {
			t.Errorf("key %d: hit when new %v, when stored %v (words %v), when invalidated %v", key, hitBeforeStore, hitAfterStore, words, hitAfterInvalidate)
		}
	}
}
