// A peer that is several versions behind catches up in one upgrade (§14). Each step is stored separately, but no intermediate version runs.

import { omitUndefined } from '@instar/formats'
import { Level } from 'level'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { copyDatabase } from '@instar/disk/level'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  command,
  defineClass,
  defineContract,
  defineUpgrade,
  query,
  type ClassDefinition,
  type ObjectContext,
  type UpgradeDefinition
} from '../../src/index.js'
import { readStateMeta } from '../../src/peer.js'
import { createTestObject, type TestObject, type TestObjectInit } from '../../src/testing/index.js'

const methods = {
  put: command(z.tuple([z.string(), z.string()]), z.void()),
  all: query(z.tuple([]), z.array(z.tuple([z.string(), z.string()])))
}
const contracts = [1, 2, 3, 4].map(() => defineContract('Store', methods))
const [first] = contracts as [(typeof contracts)[0]]

class Store {
  constructor(readonly ctx: ObjectContext) {}
  async put(key: string, value: string): Promise<void> {
    await this.ctx.state.put(key, value)
  }
  all(): Promise<[string, string][]> {
    return this.ctx.state.iterator<string, string>().all()
  }
}

class Through {
  constructor(readonly ctx: { readonly delegate: Store }) {}
  put(key: string, value: string): Promise<void> {
    return this.ctx.delegate.put(key, value)
  }
  all(): Promise<[string, string][]> {
    return this.ctx.delegate.all()
  }
}

const simulations = { future: Through as never, past: Through as never }

/** Called in the transform to each version, before its last write. */
let meanwhile: (version: number) => void | Promise<void>
let begun: number[]

/** Each version adds its number to every value. Only the upgrade to version 3 has no transform. */
const chain: ReadonlyArray<ClassDefinition | UpgradeDefinition> = contracts.map((contract, i) => {
  const to = defineClass(contract, Store)
  const version = i + 1
  if (version === 1) return to
  const from = contracts[i - 1] ?? contract
  if (version === 3) return defineUpgrade({ from, to, ...simulations })
  return defineUpgrade({
    from,
    to,
    ...simulations,
    transform: async ({ oldState, newState }) => {
      begun.push(version)
      for await (const [key, value] of oldState.iterator<string, string>())
        await newState.put(key, `${value}${version}`)
      await meanwhile(version)
    }
  })
})

let directory: string
let object: TestObject

async function open(
  init: { readonly in?: string; readonly start?: number; readonly keepBefore?: true } = {}
): Promise<void> {
  const { start = 1, keepBefore } = init
  object = await createTestObject({
    directory: init.in ?? directory,
    versions: chain as unknown as TestObjectInit['versions'],
    start,
    ...omitUndefined({ keepBefore })
  })
}

const at = (version: number) => object.at(version, first)
const killed = (): string => join(directory, 'killed')
/** Copies the current files, as a killed process leaves them. */
const keep = (): Promise<void> => copyDatabase(join(directory, 'state-1'), join(killed(), 'state-1'))

async function spacesIn(path: string): Promise<string[]> {
  const db = new Level(path)
  try {
    const keys = await db.keys({ gte: 'd!', lt: 'd"' }).all()
    return [...new Set(keys.map(key => key.split('!')[1] ?? ''))]
  } finally {
    await db.close()
  }
}

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-walk-'))
  begun = []
  meanwhile = () => undefined
  await open()
  await at(1).put('a', '1')
})

afterEach(async () => {
  await object.close()
  await rm(directory, { recursive: true, force: true })
})

describe('a switch through several versions', () => {
  it('runs every step, and ends with the last version', async () => {
    const meta = await object.upgrade(4)
    expect(meta).toMatchObject({ current: 4, revision: 4 })
    expect(meta.walked).toBeUndefined()
    expect(await at(4).all()).toEqual([['a', '124']])
  })

  it('keeps the old version current until the last step, so that no version in between can run after a kill (R13)', async () => {
    meanwhile = async version => {
      if (version === 4) await keep()
    }
    await object.upgrade(4)
    const meta = await readStateMeta(join(killed(), 'state-1'))
    expect(meta).toMatchObject({ current: 1, walked: { meta: { current: 3 } } })
  })

  it('continues after a kill with the interrupted step', async () => {
    meanwhile = async version => {
      if (version === 4) await keep()
    }
    await object.upgrade(4)
    await object.close()
    begun = []
    meanwhile = () => undefined
    await open({ in: killed(), start: 4 })
    expect(begun).toEqual([4])
    expect(await at(4).all()).toEqual([['a', '124']])
  })

  it('starts again if the old version has served calls meanwhile, because they may have changed the input', async () => {
    meanwhile = async version => {
      if (version === 4) await keep()
    }
    await object.upgrade(4)
    await object.close()
    await open({ in: killed() })
    expect(await at(1).all()).toEqual([['a', '1']])
    await at(1).put('b', '1')
    begun = []
    meanwhile = () => undefined
    await object.upgrade(4)
    expect(begun).toEqual([2, 4])
    expect(await at(4).all()).toEqual([
      ['a', '124'],
      ['b', '124']
    ])
  })

  it('keeps the old version running if a step fails, and names that step', async () => {
    meanwhile = version => {
      if (version === 4) throw new Error('it cannot be')
    }
    await expect(object.upgrade(4)).rejects.toMatchObject({ code: 'TransformFailed', detail: { step: 4 } })
    expect(await at(1).all()).toEqual([['a', '1']])
  })

  it('needs disk space for at most three states, however many steps there are', async () => {
    meanwhile = async version => {
      if (version === 4) await keep()
    }
    await object.upgrade(4)
    expect((await spacesIn(join(killed(), 'state-1'))).length).toBeLessThanOrEqual(3)
  })

  it('rolls back by copy from its last version to its first', async () => {
    await object.close()
    await open({ keepBefore: true })
    await object.upgrade(4)
    await at(4).put('b', '4')
    expect(await object.rollBack(1)).toMatchObject({ current: 1 })
    expect(await at(1).all()).toEqual([['a', '1']])
  })
})
