// Parses what the broker passes to the dashboard in the URL fragment. Browsers do not send the fragment, so
// it reaches no log.

const ERROR_CHARACTERS_MAX = 300;

/** The code of a one-time link, or why single sign-on failed. `undefined` for any other fragment. */
export function parseLoginFragment(hash: string): { code?: string; error?: string } | undefined {
  const fields = new URLSearchParams(hash.slice(1));
  const [code, error] = [fields.get('login'), fields.get('login-error')];
  if (code !== null) return { code };
  return error === null ? undefined : { error: error.slice(0, ERROR_CHARACTERS_MAX) };
}
