import { expect, test } from './harness'

test('the page shows the name and that it is loading before its script arrives', async ({ page }) => {
  await page.route('**/assets/*.js', () => {})
  await page.goto('/', { waitUntil: 'commit' })
  await expect(page.getByText('Weir', { exact: true })).toBeVisible()
  await expect(page.getByText('Loading…')).toBeVisible()
})

test('every page shows the name, the team and that it is loading, and claims nothing meanwhile', async ({ page, checkPage }) => {
  await page.route(/\/api\/v1\/(?!me\b|teams\b)/, () => {})
  const lists = ['', 'runs', 'data', 'models', 'serving', 'schedules', 'approvals', 'cluster', 'people?tab=tokens', 'new']
  for (const path of [...lists, 'runs/1', 'compare?runs=1,2', 'data/a', 'models/a', 'serving/a', 'schedules/a']) {
    await test.step(`/${path}`, async () => {
      await page.goto(`/${path}`)
      await expect(page.getByRole('navigation', { name: 'Main navigation' })).toContainText(/^WeirTeam(default|All teams)/)
      await expect(page.getByRole('heading', { level: 1 })).toBeVisible()
      await expect(page.getByRole('progressbar', { name: 'Loading the page' })).toBeVisible()
      await expect(page.getByRole('status', { name: 'Loading' }).first()).toBeVisible()
      await expect(page.getByRole('main')).not.toContainText(/\b(No|Nothing) /)
    })
  }
  await checkPage('loading')
  await page.unrouteAll()
  await page.goto('/approvals')
  await expect(page.getByText(/waiting for approval|Approve/).first()).toBeVisible()
  await expect(page.getByRole('progressbar', { name: 'Loading the page' })).toBeHidden()
})
