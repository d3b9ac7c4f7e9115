// A demo client in which three users post messages. A faulty patch makes the service reject messages with a percent sign. The users keep
// posting until the service accepts such a message. The program then checks that no acknowledged message was lost. Its only argument is a
// file with a ticket for connecting to the network.
import { randomUUID } from 'node:crypto'
import { setTimeout } from 'node:timers/promises'
import { readFile } from 'node:fs/promises'
import { CallError, command, connect, defineContract, query } from '@instar/client'
import * as z from 'zod'

/** The methods of version 2 that this program calls. */
const threads = defineContract('Chat', {
  postToThread: command(z.tuple([z.string(), z.string(), z.string()]), z.void()),
  readThread: query(z.tuple([z.string(), z.string()]), z.array(z.string()))
})

const ticket = await readFile(process.argv[2] ?? '', 'utf8')
const reports = await Promise.all(['ada', 'ben', 'cleo'].map(talk))
for (const report of reports) console.log(report)

async function talk(user: string): Promise<string> {
  const client = await connect({ ticket })
  const [first] = client.peers()
  if (first === undefined) throw new Error('The ticket names no peer.')
  const chat = client.object(threads, first.peer, { version: 2 })
  const acknowledged: string[] = []
  let failed = 0

  while (true) {
    await post('Hello')
    if (await post('I am 100% sure')) break
    await setTimeout(100)
  }

  const stored = await chat.readThread('lobby', 'talk')
  await client.close()
  const lost = acknowledged.filter(text => !stored.includes(text))
  return `${user}: ${failed} failed, ${acknowledged.length} acknowledged, ${lost.length} lost`

  /** Returns whether the peer has acknowledged the message. */
  async function post(words: string): Promise<boolean> {
    const text = `${user}: ${words} (${randomUUID()})`
    try {
      await chat.postToThread('lobby', 'talk', text)
      acknowledged.push(text)
      return true
    } catch (error) {
      // Callers get `OutOfContract` if the class throws an unexpected error.
      if (!(error instanceof CallError) || error.code !== 'OutOfContract') throw error
      failed++
      return false
    }
  }
}
