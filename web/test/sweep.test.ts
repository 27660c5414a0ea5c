import { formatTick } from '../src/chart/scales'
import { expect, test } from './harness'

test('a sweep marks its best run and links to the editor for the settings of child runs', async ({ page, weir }) => {
  await weir('submit', 'web/test/sweep/sweep.yaml', '--watch').catch(() => '') // Its last step fails.
  await page.goto('/runs/last?step=trial')
  await expect(page.getByTitle('Best run')).toContainText('size=3')

  const status = page.getByRole('region', { name: 'Run status' })
  await status.getByRole('button', { name: 'Change parameters…' }).click()
  const dialog = page.getByRole('dialog')
  await expect(dialog.getByLabel('needed')).toHaveValue('3')
  await expect(dialog.getByLabel('size')).toHaveCount(0) // A retry cannot change the settings of child runs.
  await dialog.getByRole('link', { name: 'Edit workflow' }).click()
  await expect(page.getByRole('heading', { level: 1 })).toHaveText('New run of sweep')
})

test('a pruned trial is shown as pruned, with the reason', async ({ page, weir }) => {
  await weir('submit', 'web/test/sweep/pruned.yaml', '--watch')
  await page.goto('/runs/last')
  await page.getByRole('tab', { name: 'Trials' }).click()
  const trial = page.getByRole('region', { name: 'Trials of trial' }).locator('.run-child').filter({ hasText: 'loss=3' })
  await expect(trial.getByRole('img', { name: 'pruned' })).toBeVisible()
  await trial.getByRole('link').click()
  await expect(page.getByRole('heading', { level: 1 })).toContainText('pruned at step 1, loss 3 ranks 2 of 2')
})

test('adjacent ticks have distinct labels', () => {
  for (const step of [0.00002, 0.0005, 0.25, 1, 2500]) {
    const labels = [1, 2, 3, 4].map((i) => formatTick(i * step, step))
    expect(new Set(labels).size, `${labels}`).toBe(4)
  }
  expect(formatTick(0.0015, 0.0005)).toBe('0.0015')
})
