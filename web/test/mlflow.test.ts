import { expect, test } from './harness'

test("URLs printed by the MLflow client open the run or the experiment's runs", async ({ page, context }) => {
  await page.goto('/')
  const [experiment, run] = await page.evaluate(async () => {
    const post = async (path: string, body: object) =>
      (
        await fetch(`/api/2.0/mlflow/${path}`, {
          method: 'POST',
          headers: { 'Content-Type': 'application/json' },
          body: JSON.stringify(body),
        })
      ).json()
    const { experiment_id } = await post('experiments/create', { name: `ann's ${Date.now()}` })
    return [experiment_id, (await post('runs/create', { experiment_id, run_name: 'first' })).run.info.run_id]
  })
  const printed = `/#/experiments/${experiment}`
  const tab = await context.newPage()
  await tab.goto(printed)
  await expect(tab.getByRole('table', { name: 'Runs' }).getByRole('link', { name: /^ann's/ })).toHaveCount(1)
  await page.goto(`${printed}/runs/${run}`) // in an open page, so that only the fragment changes
  await expect(page.getByRole('heading', { name: 'first' })).toBeVisible()
})
