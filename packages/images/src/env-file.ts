// Extracts the variable names from an `env_file`. The names become public, but the values are secret. Docker Compose mistakes the
// continuation lines of an unquoted value for new names, and its error messages quote values. So Instar finds the names itself, and refuses
// every line that may be part of a value.

import { existsSync, readFileSync } from 'node:fs'
import * as z from 'zod'

/** An entry of a service's `env_file`. */
export const envFileSchema = z.object({
  path: z.string(),
  required: z.union([z.boolean(), z.stringbool()]).default(true),
  format: z.string().optional()
})

/** A variable name in an `env_file`. */
interface EnvFileVariable {
  readonly name: string
  /**
   * False for a name without `=`. Such a variable is optional, because Compose sets it only if it is defined in the environment in which
   * Compose runs.
   */
  readonly isRequired: boolean
}

/** Matches an empty line, a comment, `NAME`, `NAME=value` or `NAME: value`. A quoted value can span several lines. */
const entryPattern =
  /[ \t]*(?:(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*(?:(=|:(?=\s))[ \t]*(?:(?:"(?:\\[^]|[^"\\])*"|'(?:\\[^]|[^'\\])*')[ \t]*|[^\s"'][^\n]*)?|(?=\n)))?(?:#[^\n]*)?\n/gy
/** Like `entryPattern`, but for the format `raw`, in which quotes have no meaning. */
const rawEntryPattern = /[ \t]*(?:([A-Za-z_][\w.-]*)(?:(=)[^\n]*)?|#[^\n]*)?\n/gy

/**
 * Returns the names of the variables in an `env_file`.
 * @throws Error with the number of a malformed line, but without its text, which may be secret
 */
export function loadEnvVariableNames({ path, required, format }: z.infer<typeof envFileSchema>): EnvFileVariable[] {
  if (!existsSync(path)) {
    if (required) throw new Error(`its env_file ${path} is missing; create it with a line NAME= for each value`)
    return []
  }
  const text = `${readFileSync(path, 'utf8')}\n`.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n')
  const names: EnvFileVariable[] = []
  let readLength = 0
  for (const [entry, name, sign] of text.matchAll(format === 'raw' ? rawEntryPattern : entryPattern)) {
    if (name !== undefined) {
      const isRequired = sign !== undefined
      if (isRequired ? looksLikeBase64Tail(entry.trim()) : !looksLikeVariableName(name)) break
      names.push({ name, isRequired })
    }
    readLength += entry.length
  }
  if (readLength === text.length) return names
  const line = text.slice(0, readLength).split('\n').length
  throw new Error(
    `line ${line} of ${path} may be part of a value; write NAME="value", and put a value of several lines between quotes`
  )
}

/**
 * Whether a word looks like a variable name, such as `TZ`, `S3_BUCKET` or `no_proxy`. Secret keys and tokens are longer, mix cases, or have
 * digits in several places.
 */
function looksLikeVariableName(name: string): boolean {
  return (
    /^[a-z]{2,5}_proxy$/.test(name) ||
    name.split('_').every(word => word.length < 16 && /^(?:[A-Z]*\d{1,3})?[A-Z]*$/.test(word))
  )
}

/** Whether a line is probably the padded end of a base64 text, which looks like `NAME=`. */
function looksLikeBase64Tail(line: string): boolean {
  if (line.length % 4 !== 0 || !/^[\w-]+==?$/.test(line)) return false
  // A real variable with an empty value also looks like `NAME=`. Tell them apart by the name: a real name is all upper or lower case, is
  // camel case as in `myToken`, or has sections as in `GITEA__mailer__USER`.
  const hasWords = /^[A-Z]?[a-z]{2,}(?:[A-Z][a-z]{2,})+=$/.test(line) || line.includes('__')
  return line.endsWith('==') || (/[a-z]/.test(line) && /[A-Z]/.test(line) && !hasWords)
}
