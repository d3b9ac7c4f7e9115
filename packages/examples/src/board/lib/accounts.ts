import { hash, scrypt, timingSafeEqual } from 'node:crypto'
import { promisify } from 'node:util'
import { Failed, type ObjectContext } from '@instar/simulator-runtime'

const sessionMs = 7 * 24 * 3600 * 1000
const deriveKey = promisify<string, string, number, Buffer>(scrypt)

/** User accounts with password login and session cookies. Accounts and sessions are stored at one peer, and are not replicated. */
export class Accounts {
  protected readonly ctx: ObjectContext

  constructor(ctx: ObjectContext) {
    this.ctx = ctx
  }

  async signUp(name: string, password: string): Promise<void> {
    if (await this.#accounts().has(name)) throw new Failed('This name is taken.')
    const salt = this.ctx.randomUUID()
    const key = await deriveKey(password, salt, 32)
    await this.#accounts().put(name, { salt, key: key.toString('hex') })
    await this.#startSession(name)
  }

  async logIn(name: string, password: string): Promise<void> {
    const account = await this.#accounts().get(name)
    const key = await deriveKey(password, account?.salt ?? '', 32)
    if (account === undefined || !timingSafeEqual(key, Buffer.from(account.key, 'hex')))
      throw new Failed('The name or the password is wrong.')
    await this.#startSession(name)
  }

  async logOut(): Promise<void> {
    await this.#sessions().del(hash('sha256', this.#getCookie()))
    this.#setCookie('', 0)
  }

  /**
   * Returns the logged-in caller's name, or null. Instar reruns a watched query that reads `ctx.now()`, so an open page is logged out when
   * its session expires.
   */
  protected async findUser(): Promise<string | null> {
    const session = await this.#sessions().get(hash('sha256', this.#getCookie()))
    return session !== undefined && this.ctx.now() < session.endMs ? session.name : null
  }

  async #startSession(name: string): Promise<void> {
    for (const [key, { endMs }] of await this.#sessions().iterator().all())
      if (endMs <= this.ctx.now()) await this.#sessions().del(key)
    const secret = this.ctx.randomUUID()
    await this.#sessions().put(hash('sha256', secret), { name, endMs: this.ctx.now() + sessionMs })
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

  #accounts() {
    return this.ctx.state.sublevel<string, { salt: string; key: string }>('accounts')
  }

  #sessions() {
    return this.ctx.state.sublevel<string, { name: string; endMs: number }>('sessions')
  }
}
