import { defined, flawOfHealth, type Health } from '@instar/core'
import { InvalidArgumentError } from 'commander'
import { parseDuration } from './duration.js'

type Words = { -readonly [W in keyof Health]: Health[W] }

/** The parser for each field of a health policy (§15), by the field's name on the command line. */
const words: Readonly<Record<string, (text: string) => Words>> = {
  wait: text => ({ waitMs: parseDuration(text) }),
  retry: text => ({ retry: parseCount(text) }),
  'retry-after': text => ({ retryAfterMs: parseDuration(text) }),
  timeout: text => ({ timeoutMs: parseDuration(text) }),
  'on-failure': text => ({ onFailure: parseOnFailure(text) }),
  'min-calls': text => ({ minCalls: parseCount(text) }),
  errors: text => ({ errorPercent: parsePercent(text) }),
  'idle-commit': text => ({ idleCommitMs: parseDuration(text) }),
  abort: text => ({ abortPercent: parsePercent(text) }),
  probe: text => ({ probe: parseProbe(text) })
}

export const healthExample = 'wait:10s,errors:2%,min-calls:100,idle-commit:1h,probe:size/5s,timeout:6h,on-failure:back'

/** Parses `off`, or a health policy such as `wait:10s,errors:2%,probe:size/5s/1s/3,on-failure:hold`. @throws InvalidArgumentError */
export function parseHealth(text: string): Health {
  if (text === 'off') return { off: true }
  const policy: Words = {}
  for (const part of text.split(',')) {
    const [word = '', ...rest] = part.trim().split(':')
    const parse = words[word]
    if (parse === undefined || rest.length !== 1)
      throw new InvalidArgumentError(
        `A health policy is "off", or a list of <field>:<value>, separated by commas. The fields are ${Object.keys(words).join(', ')}.`
      )
    Object.assign(policy, parse(rest[0] ?? ''))
  }
  const flaw = flawOfHealth(policy)
  if (flaw !== undefined) throw new InvalidArgumentError(`This health policy is not valid: ${flaw}.`)
  return policy
}

/**
 * Parses a health probe `<query>/<interval>/<timeout>/<allowed misses in a row>`, for example `size/5s/2s/3`.
 * The query must have no arguments.
 */
function parseProbe(text: string): NonNullable<Health['probe']> {
  const [method = '', every, timeout, misses, ...rest] = text.split('/')
  if (method === '' || rest.length > 0)
    throw new InvalidArgumentError(
      'A probe has the form <query>[/<interval>[/<timeout>[/<misses in a row>]]], for example size/5s/2s/3.'
    )
  return {
    method,
    ...defined({
      everyMs: every === undefined ? undefined : parseDuration(every),
      timeoutMs: timeout === undefined ? undefined : parseDuration(timeout),
      missesMax: misses === undefined ? undefined : parseCount(misses)
    })
  }
}

function parseOnFailure(text: string): 'back' | 'hold' {
  if (text === 'back' || text === 'hold') return text
  throw new InvalidArgumentError('The value of on-failure must be back or hold.')
}

function parsePercent(text: string): number {
  if (/^\d{1,3}%$/.test(text)) return Number(text.slice(0, -1))
  throw new InvalidArgumentError('A percentage has the form 5%.')
}

function parseCount(text: string): number {
  if (/^\d{1,7}$/.test(text)) return Number(text)
  throw new InvalidArgumentError('The value must be a whole number.')
}
