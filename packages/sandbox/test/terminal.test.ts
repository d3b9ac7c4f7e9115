import { expect, it } from 'vitest'
import { stripCrunErrorFormatting } from '../src/terminal.js'

const marked = (text: string) => `\x1b[1;31m2027-01-01T07:59:49.108259Z: ${text}\x1b[0m\n`

it("restores the last output of a command, and keeps crun's own errors", () => {
  const [long, error] = ['x'.repeat(255), marked('executable file not found')]
  const output = Buffer.from(`first ${marked(long)}${marked('31 97\r\n')}${error}`)
  expect(stripCrunErrorFormatting(output).toString()).toBe(`first ${long}31 97\r\n${error}`)
})
