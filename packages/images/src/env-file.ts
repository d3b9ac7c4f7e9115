// The names in a file of `env_file` become public, while its values are secret. Docker Compose takes the further lines of a value without
// quotes for new names, and its errors quote values. So Instar finds the names itself, and refuses every line that may be part of a value.

import { existsSync, readFileSync } from 'node:fs'
import * as z from 'zod'

/** An entry of a service's `env_file`. */
export const envFileSchema = z.object({
  path: z.string(),
  required: z.union([z.boolean(), z.stringbool()]).default(true),
  format: z.string().optional()
})

/** Matches an empty line, a comment, `NAME=value` or `NAME: value`. A quoted value can span several lines. */
const entryPattern =
  /[ \t]*(?:(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*(?:=|:(?=\s))[ \t]*(?:(?:"(?:\\[^]|[^"\\])*"|'(?:\\[^]|[^'\\])*')[ \t]*|[^\s"'][^\n]*)?)?(?:#[^\n]*)?\n/gy
/** The same for the format `raw`, in which quotes have no meaning. */
const rawEntryPattern = /[ \t]*(?:([A-Za-z_][\w.-]*)=[^\n]*|#[^\n]*)?\n/gy

/** Returns the names of the variables in a file. @throws Error with the number of a malformed line, but without its text */
export function namesInEnvFile({ path, required, format }: z.infer<typeof envFileSchema>): string[] {
  if (!existsSync(path)) {
    if (required) throw new Error(`its env_file ${path} is missing; create it with a line NAME= for each value`)
    return []
  }
  const text = `${readFileSync(path, 'utf8')}\n`.replace(/^\uFEFF/, '').replaceAll('\r\n', '\n')
  const names: string[] = []
  let readLength = 0
  for (const [entry, name] of text.matchAll(format === 'raw' ? rawEntryPattern : entryPattern)) {
    if (endsBase64(entry.trim())) break
    if (name !== undefined) names.push(name)
    readLength += entry.length
  }
  if (readLength === text.length) return names
  const line = text.slice(0, readLength).split('\n').length
  throw new Error(
    `line ${line} of ${path} may be part of a value; write NAME="value", and put a value of several lines between quotes`
  )
}

/** Whether a line is probably the padded end of a base64 text, which looks like `NAME=`. */
function endsBase64(line: string): boolean {
  if (line.length % 4 !== 0 || !/^[\w-]+==?$/.test(line)) return false
  // An empty variable has this form too. But its name has only one case, or sections as in `GITEA__mailer__USER`.
  return line.endsWith('==') || (/[a-z]/.test(line) && /[A-Z]/.test(line) && !line.includes('__'))
}
