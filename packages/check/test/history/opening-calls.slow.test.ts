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
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { assertPassed, checkUpgrade, defineCalls, describeReport, type CheckUpgradeInit } from '../../src/index.js'

const text = z.string()
// Each method takes its token in another place.
const vault = defineContract('Vault', {
  login: command(z.tuple([text]), z.object({ session: text })),
  logout: command(z.tuple([text]), z.void()),
  put: command(z.tuple([text, text, text]), z.void()),
  list: query(z.tuple([z.object({ token: text })]), z.array(text))
})

class Vault {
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

const listing = (notesMax: number) =>
  class extends Vault {
    override async list(request: { token: string }): Promise<string[]> {
      return (await super.list(request)).slice(0, notesMax)
    }
  }

const loginWith = (password: string) => [defineCalls(vault, { opening: service => service.login(password) })]
const specifications = loginWith('open sesame')
const check = (patch: typeof Vault, init: Partial<CheckUpgradeInit>) =>
  checkUpgrade({
    versions: [defineClass(vault, Vault), defineClass(vault, patch)],
    seed: 1,
    budget: { histories: 10 },
    ...init
  })

describe('opening calls', () => {
  it('are suggested by a check that does not get past a login', async () => {
    expect(describeReport(await check(listing(2), { budget: { histories: 1 } }))).toMatch(
      /never succeeded: .*v1\.put\. Use defineCalls .* a login/
    )
  })

  it('let every method succeed, and most calls', async () => {
    const puts = { tried: 0, done: 0 }
    class Counting extends Vault {
      override async put(key: string, note: string, token: string): Promise<void> {
        puts.tried++
        await super.put(key, note, token)
        puts.done++
      }
    }
    const report = await check(Counting, { specifications })
    assertPassed(report)
    expect(report.gaps.filter(({ kind }) => kind === 'neverSucceeded')).toEqual([])
    expect(puts.done / puts.tried).toBeGreaterThan(0.6)
  })

  it('reveal a mistake behind the login, and appear in its transcript', async () => {
    const { failure } = await check(listing(2), { specifications })
    expect(failure?.transcript).toMatch(/login\("open sesame"\) = { session: (".*") }[^]*→ v\d\.list\({ token: \1 }\)/)
  })

  it('also begin a history with a large state', async () => {
    const { failure } = await check(listing(30), { specifications, path: '14' })
    expect(failure?.transcript).toMatch(/begin after \d+ commands/)
  })

  it('are refused if one of them fails', async () => {
    await expect(check(Vault, { specifications: loginWith('1234') })).rejects.toThrow(
      'The opening calls of Vault failed: v1.login("1234") = Failed (Vault (version 1), login: wrong password). Correct opening in defineCalls.'
    )
  })

  it('are refused if no version has their contract', async () => {
    const other = defineCalls(defineContract('Safe', vault.methods), {})
    await expect(check(Vault, { specifications: [other] })).rejects.toThrow(/^defineCalls names Safe .* no version has/)
  })
})

it('the cookie of the opening reaches the random calls, so the check finds a mistake behind a login', async () => {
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
  const run = (notesMax: number) =>
    check(Vault, { versions: [withCookie(Infinity), withCookie(notesMax)], specifications })
  assertPassed(await run(Infinity))
  const report = await run(1)
  expect(() => assertPassed(report)).toThrow('list')
})

it('the check agrees with the host about redirects, in a patch and in a twin', async () => {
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
  const run = (next: ClassDefinition | UpgradeDefinition) => check(Vault, { versions: [first, next], specifications })
  const report = await run(first)
  assertPassed(report)
  expect(report.gaps.filter(({ kind }) => kind === 'neverSucceeded')).toEqual([])
  expect((await run(defineClass(vault, cut, { headers: true }))).failure?.transcript).toContain('list')
  const to = defineClass(defineContract('Safe', vault.methods), whole, { headers: true })
  const map: Mapping = ({ sublevel: [name], key, value }, { newState }) =>
    (name === undefined ? newState : newState.sublevel(name)).put(key, value)
  assertPassed(
    await run(defineUpgrade({ from: first, to, twin: { map, future: whole as never, past: whole as never } }))
  )
})
