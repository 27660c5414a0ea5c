import { redirectToLogin } from './api/client'

// The MLflow client prints URLs for the MLflow UI. This pattern matches their fragments.

const fragmentPattern = /^#\/experiments\/(\d+)(?:\/runs\/([0-9a-f]{32}))?/

/** redirectMlflowURL navigates to the run, or the runs of the experiment, if the current URL is an MLflow URL. */
export async function redirectMlflowURL(navigate: (path: string) => void) {
  const [, experiment, run] = fragmentPattern.exec(location.hash) ?? []
  if (run) return navigate(`/runs/${run}`)
  if (!experiment) return
  const response = await fetch(`/api/2.0/mlflow/experiments/get?experiment_id=${experiment}`).catch(() => undefined)
  if (response?.status === 401) return redirectToLogin()
  const { experiment: found } = response?.ok ? ((await response.json()) as { experiment?: { name?: string } }) : {}
  navigate(found?.name ? `/runs?q=${encodeURIComponent(`workflow = '${found.name.replaceAll("'", "''")}'`)}` : '/runs')
}
