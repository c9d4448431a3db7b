// Browser tests run the real program in an installed Chromium. README.md of web/ lists the variables.
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { defineConfig } from '@playwright/test';

function findChromium(): string {
  const names = ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'];
  const paths = (process.env.PATH ?? '')
    .split(delimiter)
    .flatMap((folder) => names.map((name) => join(folder, name)));
  const found = process.env.CHROMIUM ?? paths.find((path) => existsSync(path));
  if (!found) throw new Error('Chromium is not on PATH: install it, or set CHROMIUM to its program');
  return found;
}

export default defineConfig({
  projects: [
    { name: 'browser', testDir: 'browser' },
    { name: 'screenshots', testDir: 'screenshots' },
    { name: 'bench', testDir: 'bench' },
  ],
  forbidOnly: true,
  workers: 1,
  reporter: 'list',
  // The limits only end a test that has failed. They are long enough for a busy machine.
  timeout: 600_000,
  expect: { timeout: 60_000 },
  use: {
    actionTimeout: 60_000,
    viewport: { width: 1440, height: 900 },
    locale: 'en-US',
    timezoneId: 'UTC',
    contextOptions: { reducedMotion: 'reduce' },
    screenshot: 'only-on-failure',
    launchOptions: { executablePath: findChromium(), args: ['--disable-gpu'] },
  },
});
