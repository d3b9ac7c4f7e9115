// A program learns of other members through these placeholders:
//
//   {members}                          the path of the file that lists them
//   {members.peer}                     their addresses for the endpoint `peer`, with commas between them
//   {members.peer:%id=http://%address} the same list, with each entry in this form
//   {members.self.peer}                only this member's entry; it can have a form too

import type { Program } from './program.js'

/** Matches a placeholder for members. It does not have the flag `g`. */
const membersPattern = /(?<!\$)\{members(?:(\.self)?\.([a-z][a-z0-9_]*)(?::([^{}]+))?)?\}/

/** One placeholder for members. Without an endpoint, it stands for the file. */
export interface MembersPlaceholder {
  readonly isSelf: boolean
  readonly endpoint: string | undefined
  readonly form: string | undefined
}

type Commands = Pick<Program, 'endpoints' | 'volumes' | 'config'>

const byProgram = new WeakMap<Commands, readonly MembersPlaceholder[]>()

/** Returns the placeholders for members in all commands and variables of a program. */
export function membersPlaceholdersOf(program: Commands): readonly MembersPlaceholder[] {
  let found = byProgram.get(program)
  if (found !== undefined) return found
  const { endpoints = {}, volumes = {}, config } = program
  // A program's own endpoint, volume or value keeps its placeholder.
  const isTaken = [...Object.keys(endpoints), ...Object.keys(volumes), ...config].includes('members')
  const matches = isTaken ? [] : [...JSON.stringify(program).matchAll(new RegExp(membersPattern, 'g'))]
  found = matches.map(([, self, endpoint, form]) => ({ isSelf: self !== undefined, endpoint, form }))
  byProgram.set(program, found)
  return found
}

/** Replaces each placeholder for members in a text. */
export function fillMembers(text: string, valueOf: (placeholder: MembersPlaceholder) => string): string {
  return text.replace(new RegExp(membersPattern, 'g'), (_, self?: string, endpoint?: string, form?: string) =>
    valueOf({ isSelf: self !== undefined, endpoint, form })
  )
}
