// A program gets the addresses of other members through these placeholders:
//
//   {members}                          the path of the file that lists them
//   {members.peer}                     their addresses for the endpoint `peer`, with commas between them
//   {members.peer:%id=http://%address} the same list, with each entry in this format
//   {members.self.peer}                only this member's entry; it can have a format too

import type { Program } from './program.js'

/** Matches a `{members…}` placeholder. The pattern is not global (no `g` flag). */
const membersPattern = /(?<!\$)\{members(?:(\.self)?\.([a-z][a-z0-9_]*)(?::([^{}]+))?)?\}/

/** One parsed `{members…}` placeholder. If it names no endpoint, it expands to the path of the file that lists the members. */
export interface MembersPlaceholder {
  readonly isSelf: boolean
  readonly endpoint: string | undefined
  readonly form: string | undefined
}

type Commands = Pick<Program, 'endpoints' | 'volumes' | 'config'>

const byProgram = new WeakMap<Commands, readonly MembersPlaceholder[]>()

/** Returns the `{members…}` placeholders in all commands and environment variables of a program. */
export function findMembersPlaceholders(program: Commands): readonly MembersPlaceholder[] {
  let found = byProgram.get(program)
  if (found !== undefined) return found
  const { endpoints = {}, volumes = {}, config } = program
  // If the program declares an endpoint, a volume or a configuration value named `members`, then `{members}` refers to that declaration,
  // and not to the list of members.
  const isTaken = [...Object.keys(endpoints), ...Object.keys(volumes), ...config].includes('members')
  const matches = isTaken ? [] : [...JSON.stringify(program).matchAll(new RegExp(membersPattern, 'g'))]
  found = matches.map(([, self, endpoint, form]) => ({ isSelf: self !== undefined, endpoint, form }))
  byProgram.set(program, found)
  return found
}

/** Replaces each `{members…}` placeholder in a text with the result of `valueOf`. */
export function expandMembersPlaceholders(text: string, valueOf: (placeholder: MembersPlaceholder) => string): string {
  return text.replace(new RegExp(membersPattern, 'g'), (_, self?: string, endpoint?: string, form?: string) =>
    valueOf({ isSelf: self !== undefined, endpoint, form })
  )
}
