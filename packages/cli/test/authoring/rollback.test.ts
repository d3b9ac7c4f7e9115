import { omitUndefined, type ClassUpgrade, type Descriptor } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { confirmIfIrreversible } from '../../src/options/confirm.js'

describe('publishing an upgrade without a rollback', () => {
  const upgrade = (back: ClassUpgrade['back'], oldClass?: string): Descriptor =>
    ({
      version: 7,
      classes: [{ newClass: 'orders', back, ...omitUndefined({ oldClass }) }]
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
    const asking = confirmIfIrreversible(upgrade('none', 'old'), {}, io, 'publish')
    if (refusal === undefined) await asking
    else await expect(asking).rejects.toThrow(refusal)
    expect(asked).toHaveLength(times)
    expect(asked[0]).toContain('Version 7 cannot be rolled back for orders')
  })

  it('needs --irreversible without a terminal', async () => {
    await expect(confirmIfIrreversible(upgrade('none', 'old'), {}, noTerminal, 'publish')).rejects.toThrow(
      /add --irreversible/
    )
    await confirmIfIrreversible(upgrade('none', 'old'), { irreversible: true }, noTerminal, 'publish')
  })

  it.each(['exact', 'transform', 'copy'] as const)('needs no confirmation for the rollback mode %s', async back => {
    await confirmIfIrreversible(upgrade(back, 'old'), {}, noTerminal, 'publish')
  })

  it('needs no confirmation for a new class', async () => {
    await confirmIfIrreversible(upgrade('none'), {}, noTerminal, 'publish')
  })
})
