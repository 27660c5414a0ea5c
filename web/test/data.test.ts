import { expect, test } from './harness'

const table = `age,city,bought\n${Array.from({ length: 300 }, (_, i) => `${i === 7 ? 'unknown age' : 20 + (i % 40)},${['Rome', 'Oslo', 'oslo'][i % 3]},${(i % 40) % 2}`).join('\n')}\n`

test('an uploaded dataset lists columns with warnings first and offers a starter workflow', async ({ page, checkPage }) => {
  await page.addInitScript(() => localStorage.setItem('weir.team', 'default'))
  await page.goto('/data')
  const upload = page.waitForRequest((request) => request.method() === 'PUT')
  await page.setInputFiles('input[type=file]', { name: 'people.csv', mimeType: 'text/csv', buffer: Buffer.from(table) })
  expect((await upload).headers()['weir-team']).toBe('default')
  await expect(page).toHaveURL(/\/data\/people$/)
  await expect(page.getByText('300 records with 3 columns; 2 columns need attention.')).toBeVisible()
  await expect(page.getByText('differ only in case')).toBeVisible()
  const rows = page.getByRole('table', { name: 'Columns' }).getByRole('row')
  await expect(rows.nth(1)).toContainText('age')
  await checkPage('data-one')
  await page.getByRole('link', { name: 'Train a model' }).click()
  await expect(page.getByLabel('Workflow')).toContainText('label: bought')
  await page.goto('/data')
  await expect(page.getByRole('table', { name: 'Datasets' })).toContainText('people')
  await checkPage('data')
})
