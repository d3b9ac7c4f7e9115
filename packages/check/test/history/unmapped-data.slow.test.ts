import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  opaque,
  query,
  type Mapping,
  type ObjectContext
} from '@instar/simulator-runtime'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { judgeRelease } from '../release/verdict.js'
import { checkWithFixedSeed } from '../fixed-seed.js'

const name = z.enum(['ada', 'ben'])
const methods = { join: command(z.tuple([name]), z.void()), has: query(z.tuple([name]), z.boolean()) }
const [first, second] = [defineContract('Club', methods), defineContract('Society', methods)]

class Club {
  constructor(readonly ctx: ObjectContext) {}
  async join(id: string): Promise<void> {
    await this.ctx.state.sublevel('members').put(id, true)
    await this.ctx.state.sublevel('fees').put(id, 5)
    await this.ctx.state.put(`mail:${id}`, `${id}@example.org`)
    await this.ctx.state.put('newest', id)
  }
  has(id: string): Promise<boolean> {
    return this.ctx.state.sublevel('members').has(id)
  }
}

class Twin extends Club {
  async $join({ args: [id] }: { args: readonly [string] }) {
    await this.join(id)
    return opaque
  }
}

const club = defineClass(first, Club)
const twin = (map: Mapping, drops?: string[]) =>
  defineUpgrade({
    from: club,
    to: defineClass(second, Club),
    twin: { map, future: Twin, past: Twin },
    ...(drops && { drops })
  })

const onlyMembers: Mapping = async ({ sublevel, key, value }, { newState }) => {
  if (sublevel[0] === 'members') await newState.sublevel('members').put(key, value)
}
const merged: Mapping = async ({ sublevel, key }, { oldState, newState }) => {
  if (sublevel[0] !== 'members') return
  const [fee, mail] = [await oldState.sublevel('fees').get(key), await oldState.get(`mail:${key}`)]
  await newState.sublevel('members').put(key, { fee, mail })
}

describe('the `map` of a twin', () => {
  it('stops the release and fails the check if it ignores a sublevel or a prefix', async () => {
    const text = "the `map` of version 2 ignores the stored data 'fees', 'mail'"
    expect((await judgeRelease(club, twin(onlyMembers))).fault).toMatchObject({ text })
    const { failure } = await checkWithFixedSeed({ versions: [club, twin(onlyMembers)], budget: { histories: 8 } })
    expect(failure).toMatchObject({ text })
  })

  it('may ignore the keys that `drops` names as a derived upgrade would', async () => {
    expect((await judgeRelease(club, twin(onlyMembers, ['mail:*']))).fault?.remedy).toContain("drops: ['fees']")
  })

  it('may ignore only the data that `drops` names', async () => {
    expect((await judgeRelease(club, twin(onlyMembers, ['fees']))).fault?.remedy).toContain("drops: ['mail']")
    expect(await judgeRelease(club, twin(onlyMembers, ['fees', 'mail']), {}, [], { histories: 2 })).toEqual({
      planned: 2,
      histories: 2
    })
  })

  it('may merge entries into others', async () => {
    expect(await judgeRelease(club, twin(merged), {}, [], { histories: 2 })).toEqual({ histories: 2, planned: 2 })
  })
})
