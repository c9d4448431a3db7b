// Who is logged in, and what they may do. The credential is a cookie that no script can read.

import { parseLoginFragment } from '../access/fragment';
import { allows, type Operation, type ResourceKind } from '../access/grants';
import { api, ApiError, unwrap, type Schemas } from '../api/client';
import { router } from './router.svelte';

const CHECK_MS = 10_000;
const RETRY_MS = 2000;
/**
 * The key in the tab's storage for the page from which single sign-on began. Single sign-on always ends at
 * `/`.
 */
const RETURN_KEY = 'levada.return';

class Session {
  /** How this broker logs users in; `undefined` until it has answered. */
  login = $state.raw<Schemas['LoginInfo']>();
  /**
   * The current user; `undefined` while a login is needed. On a broker without authentication, the principal
   * is `anonymous`.
   */
  user = $state.raw<Schemas['Whoami']>();
  /** Why the last session ended, or why a login link or single sign-on failed. */
  notice = $state.raw<{ title: string; text: string }>();
  /** Why the last check had no result. */
  error = $state.raw<ApiError>();

  readonly isAnonymous = $derived(this.user?.principal === 'anonymous');
  readonly hasAllPermissions = $derived(!this.login?.required || this.user?.principal === 'operator');
  /** Whether the user may change principals, grants and quotas. */
  readonly mayManage = $derived(this.user?.may_manage ?? false);
  /** Whether the user may read samples, metrics, and the principals, grants and quotas of others. */
  readonly seesCluster = $derived(this.may('describe', 'cluster'));
  /** A string that changes whenever the user's permissions do. */
  readonly permissions = $derived(JSON.stringify([this.login?.required, this.user?.grants]));
  /** The option to append to a curl command if the broker requires a token; empty otherwise. */
  readonly curlLogin = $derived(this.login?.required ? ' -H "Authorization: Bearer $LEVADA_TOKEN"' : '');

  #abort?: AbortController;
  #timer?: number;
  #busy = false;

  may(operation: Operation, resource: ResourceKind, name?: string): boolean {
    if (!this.user) return false;
    return this.hasAllPermissions || allows(this.user.grants, operation, resource, name);
  }

  /** Whether the user may perform the operation on every name with this prefix. */
  mayAll(operation: Operation, resource: ResourceKind, prefix: string): boolean {
    const grants = this.user?.grants.filter(({ pattern }) => pattern === 'prefix') ?? [];
    return this.hasAllPermissions || allows(grants, operation, resource, prefix);
  }

  /**
   * Whether the user may read a topic. Internal topics match no topic grant, and need `alter` on the cluster.
   */
  mayRead({ name, internal }: { name: string; internal: boolean }): boolean {
    return internal ? this.may('alter', 'cluster') : this.may('read', 'topic', name);
  }

  async start(): Promise<void> {
    api.use({
      onResponse: ({ response }) => {
        if (response.status === 401 || response.status === 403) this.check();
      },
    });
    const loggedIn = this.followFragment();
    const page = sessionStorage.getItem(RETURN_KEY);
    sessionStorage.removeItem(RETURN_KEY);
    if (page && router.path === '/') router.go(page, { replace: true });
    await loggedIn;
    if (!this.login) await this.#load();
  }

  /** Logs in with the code in the URL fragment, after removing the fragment from the URL. */
  async followFragment(): Promise<void> {
    const { code, error } = parseLoginFragment(location.hash) ?? {};
    if (code === undefined && error === undefined) return;
    router.go(location.pathname + location.search, { replace: true });
    if (error !== undefined) this.notice = { title: 'Single sign-on failed', text: error };
    if (code === undefined) return;
    await this.logIn({ code }).catch((failure: unknown) => {
      this.notice = { title: 'The link did not log you in', text: ApiError.from(failure).message };
    });
  }

  /** Asks the broker again, after a sign that the session or its permissions may have changed. */
  check(): void {
    if (!this.#busy) void this.#load();
  }

  async logIn(body: { token: string } | { code: string }): Promise<void> {
    await this.#change(() => unwrap(api.POST('/v1/session', { body })));
    if (this.error) throw this.error;
    if (!this.user || this.isAnonymous)
      throw new ApiError('The browser did not keep the cookie. Allow cookies, and use the public URL.');
    this.notice = undefined;
  }

  logInWithCompany(): void {
    sessionStorage.setItem(RETURN_KEY, location.pathname + location.search);
    location.assign('/v1/session/oidc');
  }

  async logOut(): Promise<void> {
    await this.#change(() => unwrap(api.DELETE('/v1/session')));
    this.notice = undefined;
  }

  /**
   * Runs a request that changes the session, with checks suspended: a concurrent check could answer for the
   * old cookie.
   */
  async #change(request: () => Promise<unknown>) {
    const abort = this.#begin();
    try {
      await request();
    } catch (error) {
      this.#end(abort);
      throw error;
    }
    await this.#load();
  }

  async #load() {
    const abort = this.#begin();
    const { signal } = abort;
    try {
      const [login, user] = await Promise.all([
        unwrap(api.GET('/v1/login', { signal })),
        unwrap(api.GET('/v1/whoami', { signal })).catch((error: unknown) => {
          if (ApiError.from(error).problem?.status !== 401) throw error;
          return undefined;
        }),
      ]);
      if (signal.aborted) return;
      if (this.user && !user) this.notice = describeEnd(this.isAnonymous);
      [this.login, this.user, this.error] = [login, user, undefined];
    } catch (error) {
      if (signal.aborted) return;
      this.error = ApiError.from(error);
    }
    this.#end(abort);
  }

  #begin(): AbortController {
    clearTimeout(this.#timer);
    this.#abort?.abort();
    this.#busy = true;
    return (this.#abort = new AbortController());
  }

  /**
   * Ends a request, and schedules the next check. The login page does not poll: each request with an ended
   * session would be a failed login in the audit topic.
   */
  #end({ signal }: AbortController) {
    if (signal.aborted) return;
    this.#busy = false;
    if (this.login && !this.user) return;
    this.#timer = window.setTimeout(
      () => {
        if (!document.hidden) this.check();
      },
      this.error ? RETRY_MS : CHECK_MS,
    );
  }
}

export const session = new Session();

function describeEnd(wasAnonymous: boolean) {
  const next = 'Log in to return to your page.';
  return wasAnonymous
    ? { title: 'Authentication was enabled', text: next }
    : { title: 'Your session has ended', text: `It has expired, or its token was revoked. ${next}` };
}
