import { useSyncExternalStore } from 'react'

function useMedia(query: string): boolean {
  return useSyncExternalStore(
    (listener) => {
      const list = matchMedia(query)
      list.addEventListener('change', listener)
      return () => list.removeEventListener('change', listener)
    },
    () => matchMedia(query).matches,
  )
}

/** useNarrow reports whether the viewport is as narrow as a phone's. */
export const useNarrow = () => useMedia('(max-width: 640px)')
/** useCoarsePointer reports whether the device uses touch input, which needs taller rows. */
export const useCoarsePointer = () => useMedia('(pointer: coarse)')
