import { expect, test } from './harness'

const workflow = 'test/e2e/testdata/startover/train.yaml'

test('a run that is not exact is marked in the list, and its page gives the cause', async ({ page, weir, checkPage }) => {
  await weir(
    'submit',
    workflow,
    '--watch',
    '--fault',
    'train/command/0@8',
    '--set',
    'train.start_over_within=0',
    '--set',
    'train.accept_lost_state=true',
  )
  await page.goto('/runs')
  const name = page.locator('.runs-name').filter({ hasText: 'audited-script' })
  await expect(name).toContainText('not exact')
  await checkPage('runs-not-exact')
  await name.getByRole('link').click()
  await expect(page.getByRole('heading', { level: 1 })).toContainText('not exact')
  await expect(page.getByText('The result of train is not exact: the restore of step 5 lost saver.best')).toBeVisible()
  await checkPage('run-not-exact')
})
