import { useMutation, useQueryClient } from '@tanstack/react-query'
import { useLocation } from 'wouter'
import { type ApiError, post } from '../../api'
import type { Advice } from './types'

/** adviceLink returns the console URL that an advice opens, or undefined if it is an API request or a manual action. */
export function adviceLink(advice: Advice, run: number, model?: string): string | undefined {
  switch (advice.kind) {
    case 'log': {
      const line = advice.line ? `#L${advice.line}` : ''
      return `/runs/${advice.run || run}?${new URLSearchParams({ tab: 'log', ...(advice.step ? { step: advice.step } : {}) })}${line}`
    }
    case 'compare':
      return `/compare?runs=${run},${advice.run}`
    case 'run':
      return `/runs/${advice.run}`
    case 'predict':
      return model && `/models/${model}`
    default:
      return undefined
  }
}

/** useAdvice returns a mutation that sends an advice's API request, and opens the new run if it submits one. */
export function useAdvice() {
  const client = useQueryClient()
  const [, navigate] = useLocation()
  return useMutation<{ run?: { number?: number } }, ApiError, Advice>({
    mutationFn: (advice) => post((advice.request?.path ?? '').replace(/^\/api\/v1/, '') as '/runs', undefined, advice.request?.body ?? {}),
    onSuccess: (response, advice) => {
      if (advice.request?.path === '/api/v1/runs' && response.run?.number) navigate(`/runs/${response.run.number}`)
    },
    onSettled: () => client.invalidateQueries(),
  })
}
