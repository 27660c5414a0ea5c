import type { ApiResponse } from '../../api'

export type Run = NonNullable<ApiResponse<'/runs/{run}'>['run']>
export type Step = NonNullable<Run['steps']>[number]
export type Fork = NonNullable<Run['fork']>
export type Explanation = ApiResponse<'/runs/{run}/cause'>
export type Advice = NonNullable<Explanation['advice']>[number]
export type Times = ApiResponse<'/runs/{run}/times'>

/** userTags returns a run's tags without the system tags that the MLflow client sets. */
export const userTags = (tags?: Record<string, string>) => Object.entries(tags ?? {}).filter(([name]) => !name.startsWith('mlflow.'))

/** hasEnded reports whether a run is in a terminal state. */
export const hasEnded = (run: Run) => run.state === 'succeeded' || run.state === 'failed' || run.state === 'cancelled'
