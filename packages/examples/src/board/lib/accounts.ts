import { hash, scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { collection, Failed, type ObjectContext } from '@instar/simulator-runtime'
import * as z from 'zod'

const sessionMs = 7 * 24 * 3600 * 1000
const deriveKey = promisify<string, string, number, Buffer>(scrypt)

/** The key of an account is its name. The key of a session is the hash of its cookie. */
export const accountCollections = {
  accounts: collection(z.string(), z.object({ salt: z.string(), key: z.string() })),
  sessions: collection(z.string(), z.object({ name: z.string(), endMs: z.number() }), { indexes: { byEnd: ['endMs'] } })
}

export type AccountsContext = ObjectContext<unknown, typeof accountCollections>

/** User accounts with password login and session cookies. Accounts and sessions are stored at one peer, and are not replicated. */
export class Accounts<Context extends AccountsContext> {
  protected readonly ctx: Context

  constructor(ctx: Context) {
    this.ctx = ctx
  }

  async signUp(name: string, password: string): Promise<void> {
    if (await this.ctx.collections.accounts.has(name)) throw new Failed('This name is taken.')
    const salt = this.ctx.randomUUID()
    const key = await deriveKey(password, salt, 32)
    await this.ctx.collections.accounts.put(name, { salt, key: key.toString('hex') })
    await this.#startSession(name)
  }

  async logIn(name: string, password: string): Promise<void> {
    const account = await this.ctx.collections.accounts.get(name)
    const key = await deriveKey(password, account?.salt ?? '', 32)
    if (account === undefined || !timingSafeEqual(key, Buffer.from(account.key, 'hex')))
      throw new Failed('The name or the password is wrong.')
    await this.#startSession(name)
  }

  async logOut(): Promise<void> {
    await this.ctx.collections.sessions.del(hash('sha256', this.#getCookie()))
    this.#setCookie('', 0)
  }

  /**
   * Returns the logged-in caller's name, or null. Instar reruns a watched query that reads `ctx.now()`, so an open page is logged out when
   * its session expires.
   */
  protected async findUser(): Promise<string | null> {
    const session = await this.ctx.collections.sessions.get(hash('sha256', this.#getCookie()))
    return session !== undefined && this.ctx.now() < session.endMs ? session.name : null
  }

  async #startSession(name: string): Promise<void> {
    const { sessions } = this.ctx.collections
    for await (const expired of sessions.index('byEnd').keys({ lte: [this.ctx.now()] })) await sessions.del(expired)
    const secret = this.ctx.randomUUID()
    await sessions.put(hash('sha256', secret), { name, endMs: this.ctx.now() + sessionMs })
    this.#setCookie(secret, sessionMs)
  }

  #getCookie(): string {
    const cookies = (this.ctx.header('Cookie') ?? '').split('; ').map(cookie => cookie.split('='))
    return cookies.find(([name]) => name === this.#cookieName())?.[1] ?? ''
  }

  #setCookie(value: string, ageMs: number): void {
    const secure = this.ctx.header('X-Forwarded-Proto') === 'https' ? '; Secure' : ''
    const attributes = `Max-Age=${ageMs / 1000}; Path=/; HttpOnly; SameSite=Lax${secure}`
    this.ctx.setHeader('Set-Cookie', `${this.#cookieName()}=${value}; ${attributes}`)
  }

  /** Returns a cookie name that is unique to this peer. Browsers ignore the port for cookies, so two peers on one host need different names. */
  #cookieName(): string {
    return `session-${this.ctx.id.slice(-8)}`
  }
}
