import { describe, expect, it, vi } from 'vitest'
import { CallerQuotas } from '../../src/channel/caller-quotas.js'

const limits = { servingMax: 4, servingAllMax: 6, bytesMax: 100, bytesAllMax: 150 }
const nothing = () => undefined

describe('quotas of callers', () => {
  it('limit the calls of one caller over all its channels', () => {
    const onRefused = vi.fn()
    const quotas = new CallerQuotas({ limits, onRefused })
    const channels = Array.from({ length: 10 }, () => quotas.open('flooder', nothing))
    expect(channels.filter(each => each.tryBeginCall())).toHaveLength(4)
    expect(onRefused).toHaveBeenCalledWith('flooder', 'Busy')
    channels[0]!.endCall()
    expect(channels[9]!.tryBeginCall()).toBe(true)
  })

  it('admit calls of a new caller even if the others have reached the common limit', () => {
    const quotas = new CallerQuotas({ limits })
    const crowd = [quotas.open('a', nothing), quotas.open('b', nothing)]
    for (const each of crowd) for (let i = 0; i < 3; i++) expect(each.tryBeginCall()).toBe(true)
    const late = quotas.open('late', nothing)
    expect([late.tryBeginCall(), late.tryBeginCall(), late.tryBeginCall()]).toEqual([true, true, false])
    expect(crowd[0]!.tryBeginCall()).toBe(false)
  })

  it('close only the channels of the caller that holds too many bytes', () => {
    const quotas = new CallerQuotas({ limits })
    const cuts = { slow: vi.fn(), honest: vi.fn() }
    const slow = [quotas.open('slow', cuts.slow), quotas.open('slow', cuts.slow)]
    const honest = quotas.open('honest', cuts.honest)
    honest.reportHeldBytes(40)
    slow[0]!.reportHeldBytes(60)
    expect(cuts.slow).not.toHaveBeenCalled()
    slow[1]!.reportHeldBytes(41)
    expect(cuts.slow).toHaveBeenCalledTimes(2)
    expect(cuts.honest).not.toHaveBeenCalled()
  })

  it('close the channels of the caller with the most bytes if all callers together exceed the limit', () => {
    const onRefused = vi.fn()
    const quotas = new CallerQuotas({ limits, onRefused })
    const channels = [60, 70, 10].map((bytes, i) => {
      const share = quotas.open(`caller ${i}`, () => share.close())
      share.reportHeldBytes(bytes)
      return share
    })
    channels[2]!.reportHeldBytes(30)
    expect(onRefused.mock.calls).toEqual([['caller 1', 'SlowReader']])
    // Closed channels no longer count towards the byte limit, so this channel stays below the limit.
    channels[2]!.reportHeldBytes(80)
    expect(onRefused).toHaveBeenCalledOnce()
  })

  it('forget a disconnected caller when its last call has ended', () => {
    const quotas = new CallerQuotas({ limits })
    const gone = quotas.open('gone', nothing)
    for (let i = 0; i < 4; i++) gone.tryBeginCall()
    gone.close()
    const back = quotas.open('gone', nothing)
    expect(back.tryBeginCall()).toBe(false)
    for (let i = 0; i < 4; i++) gone.endCall()
    expect(back.tryBeginCall()).toBe(true)
  })
})
