import { defineConfig } from '@playwright/test'

// `npx playwright test NAME` tests the pages in a real browser against a temporary cluster. See test/cluster.ts for the
// environment variables.
export default defineConfig({
  testDir: 'test',
  outputDir: 'test-results',
  globalSetup: './test/cluster.ts',
  workers: 1, // the tests share one cluster, and each browser needs a CPU
  timeout: 180_000, // generous for busy machines; tests wait for events, never for a duration
  expect: { timeout: 20_000 }, // some assertions wait for a run to finish
  reporter: [['list']],
  use: {
    viewport: { width: 1280, height: 800 },
    launchOptions: { executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium' },
    screenshot: 'only-on-failure',
  },
})
