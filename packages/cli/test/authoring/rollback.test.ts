import { defined, type ClassUpgrade, type Descriptor } from '@instar/core'
import { describe, expect, it } from 'vitest'
import { askIfIrreversible } from '../../src/options/confirm.js'

describe('publishing an upgrade without a rollback', () => {
  const upgrade = (back: ClassUpgrade['back'], oldClass?: string): Descriptor =>
    ({
      version: 7,
      classes: [{ newClass: 'orders', back, ...defined({ oldClass }) }]
    }) as unknown as Descriptor

  const person = (...answers: string[]) => {
    const asked: string[] = []
    const ask = async (question: string): Promise<string> => {
      asked.push(question)
      return answers[asked.length - 1] ?? ''
    }
    return { asked, io: { canAsk: true, ask } }
  }
  const noTerminal = { canAsk: false, ask: () => Promise.reject(new Error('there is no terminal')) }

  it.each([
    [['y', '7'], 2, undefined],
    [['n'], 1, /Nothing was published/],
    [['y', 'y'], 2, /Nothing was published/],
    [['', ''], 1, /Nothing was published/]
  ])('needs two confirmations: %j', async (answers, times, refusal) => {
    const { asked, io } = person(...answers)
    const asking = askIfIrreversible(upgrade('none', 'old'), {}, io, 'publish')
    if (refusal === undefined) await asking
    else await expect(asking).rejects.toThrow(refusal)
    expect(asked).toHaveLength(times)
    expect(asked[0]).toContain('Version 7 cannot be rolled back for orders')
  })

  it('needs --irreversible without a terminal', async () => {
    await expect(askIfIrreversible(upgrade('none', 'old'), {}, noTerminal, 'publish')).rejects.toThrow(
      /add --irreversible/
    )
    await askIfIrreversible(upgrade('none', 'old'), { irreversible: true }, noTerminal, 'publish')
  })

  it.each(['exact', 'transform', 'copy'] as const)('needs no confirmation for the rollback mode %s', async back => {
    await askIfIrreversible(upgrade(back, 'old'), {}, noTerminal, 'publish')
  })

  it('needs no confirmation for a new class', async () => {
    await askIfIrreversible(upgrade('none'), {}, noTerminal, 'publish')
  })
})
