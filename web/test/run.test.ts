import { expect, test } from './harness'

test('the log of a failed run supports search and line selection', async ({ page, weir, checkPage }) => {
  await weir('submit', 'web/test/failure/train.yaml', '--watch').catch(() => '') // The run is expected to fail.
  await page.goto('/runs/last')
  const log = page.getByRole('region', { name: 'Logs' })
  await expect(log).toContainText('step 7: loss 7.90')

  await page.keyboard.press('/')
  await page.keyboard.type('loss 7')
  await expect(page.getByRole('search')).toContainText('1 matching line')
  await page.keyboard.press('Enter')
  await expect(log.getByText('loss 7', { exact: true })).toBeVisible() // The match is highlighted.

  await log.getByRole('link', { name: '9', exact: true }).click()
  await expect(page).toHaveURL(/#L9$/)
  await log.getByRole('link', { name: '11', exact: true }).click({ modifiers: ['Shift'] })
  await expect(page).toHaveURL(/#L9-11$/)
  await checkPage('run')
})
