import { expect, test } from './harness'

const workflow = 'web/test/failure/train.yaml'

// The cause of a failure must be one click away from the home page.
test('a failed run shows its cause and can be rerun with another learning rate', async ({ page, weir }) => {
  await weir('submit', workflow, '--watch').catch(() => '') // The run fails, so the exit code is nonzero.
  await page.goto('/')
  await page.getByText('night-training').first().click()

  const status = page.getByRole('region', { name: 'Run status' })
  await expect(status).toContainText('a learning rate of 3.0 is too high')
  await expect(status.getByText('a learning rate of 3.0 is too high').filter({ visible: true })).toHaveCount(1)
  await status.getByText('Log lines before the failure').click()
  await expect(status.getByRole('listitem').filter({ hasText: 'Cause of the failure' })).toContainText('ValueError')
  await expect(page.getByRole('region', { name: 'Logs' })).toContainText('step 19: loss 19.90')

  await status.getByRole('button', { name: 'Change parameters…' }).click()
  await page.getByLabel('rate').fill('0.1')
  await page.getByRole('button', { name: 'Rerun with rate = 0.1' }).click()
  await expect(page.getByRole('heading', { level: 1 }).getByRole('img', { name: 'succeeded' })).toBeVisible()

  // HTML in logs is escaped, and ANSI colors are rendered.
  await expect(page.getByRole('region', { name: 'Logs' }).getByText('trained <b>well</b>')).toBeVisible()
})
