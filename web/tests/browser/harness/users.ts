// Two ways to operate a page. The keyboard user reaches every control with Tab, and never moves the focus by script.
import { expect, type Locator, type Page } from '@playwright/test';

export class MouseUser {
  protected readonly page: Page;

  constructor(page: Page) {
    this.page = page;
  }

  async press(control: Locator): Promise<void> {
    await control.click();
  }

  async type(field: Locator, text: string): Promise<void> {
    await field.fill(text);
  }

  async choose(select: Locator, value: string): Promise<void> {
    await select.selectOption(value);
  }

  async upload(input: Locator, path: string): Promise<void> {
    const [chooser] = await Promise.all([this.page.waitForEvent('filechooser'), this.press(input)]);
    await chooser.setFiles(path);
  }

  /** Opens a page or an object through the search. */
  async open(name: string, kind: string): Promise<void> {
    await this.page.keyboard.press('Control+k');
    await expect(this.page.getByRole('combobox', { name: 'Search everything' })).toBeFocused();
    await this.page.keyboard.insertText(name);
    await expect(
      this.page.getByRole('option', { name: `${name} ${kind}`, exact: true, selected: true }),
    ).toBeVisible();
    await this.page.keyboard.press('Enter');
  }
}

export class KeyboardUser extends MouseUser {
  override async press(control: Locator): Promise<void> {
    await this.#reach(control);
    await this.page.keyboard.press('Enter');
  }

  override async type(field: Locator, text: string): Promise<void> {
    await this.#reach(field);
    await this.page.keyboard.press('ControlOrMeta+a');
    await this.page.keyboard.insertText(text);
  }

  override async choose(select: Locator, value: string): Promise<void> {
    await this.#reach(select);
    await this.page.keyboard.press('Home');
    for (let left = await select.locator('option').count(); left > 0; left -= 1) {
      if ((await select.inputValue()) === value) return;
      await this.page.keyboard.press('ArrowDown');
    }
    throw new Error(`the arrow keys do not reach ${value}`);
  }

  async #reach(control: Locator): Promise<void> {
    await expect(control).toBeEnabled();
    for (let presses = 0; presses < 200; presses += 1) {
      const key = await control.evaluate((element) => {
        if (element.matches(':focus')) return undefined;
        const root = element.getRootNode();
        const place = document.activeElement?.compareDocumentPosition(
          root instanceof ShadowRoot ? root.host : element,
        );
        return place === Node.DOCUMENT_POSITION_PRECEDING ? 'Shift+Tab' : 'Tab';
      });
      if (!key) return;
      await this.page.keyboard.press(key);
    }
    throw new Error('the Tab key does not reach the control');
  }
}

/** Types the name into the open dialog, and presses the button of its action. */
export async function confirm(page: Page, name: string, action: string): Promise<void> {
  const button = page.getByRole('dialog').getByRole('button', { name: action });
  await expect(button).toBeDisabled();
  await page.getByLabel('to confirm').fill(name);
  await button.click();
  await expect(page.getByRole('dialog')).toBeHidden();
}
