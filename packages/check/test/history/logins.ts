// Upgrades of a class that demands a login, with and without mistakes.
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  Failed,
  query,
  type ClassDefinition,
  type Mapping,
  type ObjectContext,
  type UpgradeDefinition
} from '@instar/simulator-runtime'
import { z } from 'zod'
import { defineCalls } from '../../src/index.js'
import type { Checked, PlantedMistake } from '../replay/planted-mistake.js'

const text = z.string()
// Each method takes its token in another place.
export const vault = defineContract('Vault', {
  login: command(z.tuple([text]), z.object({ session: text })),
  logout: command(z.tuple([text]), z.void()),
  put: command(z.tuple([text, text, text]), z.void()),
  list: query(z.tuple([z.object({ token: text })]), z.array(text))
})

export class Vault {
  constructor(readonly ctx: ObjectContext) {}
  async login(password: string): Promise<{ session: string }> {
    if (password !== 'open sesame') throw new Failed('wrong password')
    const session = `${this.ctx.now()}-${this.ctx.random()}`
    await this.ctx.state.put(session, true)
    return { session }
  }
  async logout(token: string): Promise<void> {
    await this.notes(token)
    await this.ctx.state.del(token)
  }
  async put(key: string, note: string, token: string): Promise<void> {
    await (await this.notes(token)).put(key, note)
  }
  async list({ token }: { token: string }): Promise<string[]> {
    return (await this.notes(token)).values().all()
  }
  async notes(token: string) {
    if (!(await this.ctx.state.has(token))) throw new Failed(`${token} is no session`)
    return this.ctx.state.sublevel<string, string>('notes')
  }
}

export const listing = (notesMax: number) =>
  class extends Vault {
    override async list(request: { token: string }): Promise<string[]> {
      return (await super.list(request)).slice(0, notesMax)
    }
  }

export const loginWith = (password: string) => [defineCalls(vault, { opening: service => service.login(password) })]
const specifications = loginWith('open sesame')

const withCookie = (notesMax: number) =>
  defineClass(
    vault,
    class extends listing(notesMax) {
      override async login(password: string) {
        this.ctx.setHeader('Set-Cookie', `id=${(await super.login(password)).session}; HttpOnly`)
        return { session: '' }
      }
      override notes() {
        return super.notes(this.ctx.header('Cookie')?.slice(3) ?? 'none')
      }
    },
    { headers: true }
  )

const redirecting = (notesMax: number) =>
  class extends listing(notesMax) {
    override async login(password: string) {
      this.ctx.setHeader('Set-Cookie', `id=${(await super.login(password)).session}`)
      return this.ctx.redirect('/list')
    }
    override async put(key: string, note: string) {
      await super.put(key, note, '')
      try {
        this.ctx.redirect('/list')
      } catch {
        await this.ctx.state.clear()
      }
    }
    override notes() {
      return super.notes(this.ctx.header('Cookie')?.slice(3) ?? 'none').catch(() => this.ctx.redirect('/login'))
    }
    $login({ args }: { args: [string] }) {
      return this.login(...args)
    }
    $logout({ args }: { args: [string] }) {
      return this.logout(...args).then(() => 'opaque')
    }
    $put({ args }: { args: [string, string] }) {
      return this.put(args[0], args[1])
    }
  }
const [whole, cut] = [redirecting(Infinity), redirecting(1)]
const first = defineClass(vault, whole, { headers: true })
const to = defineClass(defineContract('Safe', vault.methods), whole, { headers: true })
const map: Mapping = ({ sublevel: [name], key, value }, { newState }) =>
  (name === undefined ? newState : newState.sublevel(name)).put(key, value)

const loggedIn = (from: ClassDefinition, next: ClassDefinition | UpgradeDefinition): Checked => ({
  versions: [from, next],
  specifications
})

/** Returns a patch of the vault, with opening calls that log in. */
export const patchVault = (patch: typeof Vault): Checked =>
  loggedIn(defineClass(vault, Vault), defineClass(vault, patch))

export const correctLogins: Readonly<Record<string, Checked>> = {
  'a login that sets a cookie': loggedIn(withCookie(Infinity), withCookie(Infinity)),
  'a login that redirects': loggedIn(first, first),
  'a login that redirects in a twin': loggedIn(
    first,
    defineUpgrade({ from: first, to, twin: { map, future: whole as never, past: whole as never } })
  )
}

export const faultyLogins: Readonly<Record<string, PlantedMistake>> = {
  'a short list behind a token': {
    ...patchVault(listing(2)),
    transcript: /login\("open sesame"\) = { session: (".*") }[^]*→ v\d\.list\({ token: \1 }\)/,
    histories: 10
  },
  'a short list behind a cookie': { ...loggedIn(withCookie(Infinity), withCookie(1)), message: /list/, histories: 10 },
  'a short list behind a redirect': {
    ...loggedIn(first, defineClass(vault, cut, { headers: true })),
    message: /list/,
    histories: 10
  }
}
