import { defineConfig } from '@playwright/test'

// `npx playwright test NAME` tests the pages in a real browser against a temporary cluster. See test/cluster.ts for the
// environment variables.
export default defineConfig({
  testDir: 'test',
  outputDir: 'test-results',
  globalSetup: './test/cluster.ts',
  workers: 1, // the tests share one cluster, and each browser needs a CPU
  // The limits only detect a hang. Some assertions wait for a training run, which a busy machine slows down several times.
  timeout: 360_000,
  expect: { timeout: 120_000 },
  reporter: [['list']],
  use: {
    viewport: { width: 1280, height: 800 },
    launchOptions: { executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' },
    screenshot: 'only-on-failure',
  },
})
