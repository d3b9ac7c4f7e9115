import { connect, type Socket } from 'node:net'

/**
 * A minimal HTTP client that repeats one fixed request. Node's own client uses about as much processor time as a proxy, which would hide
 * the differences between the proxies.
 */
export class LeanClient {
  readonly #socket: Socket
  readonly #request: Buffer
  #received = ''
  #waiting: PromiseWithResolvers<Uint8Array> | undefined

  constructor(port: number, request: string) {
    this.#request = Buffer.from(request)
    this.#socket = connect({ host: '127.0.0.1', port, noDelay: true })
      .on('data', part => this.#read(part.toString('latin1')))
      .on('error', error => this.#waiting?.reject(error))
      .on('close', () => this.#waiting?.reject(new Error('the server closed the connection')))
  }

  /** Returns the body of the answer. Only one request can be open at a time. @throws Error unless the status is 200 */
  send(): Promise<Uint8Array> {
    this.#waiting = Promise.withResolvers()
    this.#socket.write(this.#request)
    return this.#waiting.promise
  }

  close(): void {
    this.#socket.destroy()
  }

  #read(part: string): void {
    const [head = '', body] = (this.#received += part).split('\r\n\r\n')
    if (body === undefined || body.length < Number(/content-length: (\d+)/i.exec(head)?.[1])) return
    this.#received = ''
    if (head.startsWith('HTTP/1.1 200')) this.#waiting?.resolve(Buffer.from(body))
    else this.#waiting?.reject(new Error(`the server answered ${body}`))
  }
}
