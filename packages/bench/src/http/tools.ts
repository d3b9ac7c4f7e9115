import { execFile, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'

/** An HTTP request that the load generator wrk repeats, and the number of concurrent requests. */
export interface HttpWorkload {
  readonly verb: string
  readonly path: string
  readonly body?: string
  readonly inFlight: number
}

/** The URL to which the benchmark sends requests, and the headers that it adds. */
export interface HttpLoadTarget {
  readonly url: string
  readonly headers?: readonly string[]
}

// Debian installs nginx outside the PATH of ordinary users.
const env = { ...process.env, PATH: `${process.env.PATH}:/usr/sbin` }
const run = promisify(execFile)

/** Checks that nginx, wrk and curl are installed. @throws Error if one of them is missing */
export function assertHttpToolsInstalled(): void {
  const missing = ['nginx', 'wrk', 'curl'].filter(tool => spawnSync(tool, ['-h'], { env }).error !== undefined)
  if (missing.length > 0)
    throw new Error(`it needs ${missing.join(' and ')}, which \`apt install ${missing.join(' ')}\` installs on Debian.`)
}

/** Starts nginx as a reverse proxy. Like a peer, it is one process, reuses its connections to the program, and buffers nothing on disk. */
export async function startNginx(folder: string, programPort: number) {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const address = `127.0.0.1:${(probe.address() as AddressInfo).port}`
  await once(probe.close(), 'close')
  await writeFile(
    join(folder, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off;
      ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path temp;`).join(' ')}
      proxy_http_version 1.1; proxy_set_header Connection ""; proxy_max_temp_file_size 0; proxy_buffers 8 64k;
      upstream program { server 127.0.0.1:${programPort}; keepalive 64; }
      server { listen ${address}; location / { proxy_pass http://program; } }
    }`
  )
  const nginx = spawn('nginx', ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr'], { env, stdio: 'inherit' })
  const url = `http://${address}`
  while (!(await fetch(url).catch(() => false))) {
    if ((nginx.exitCode ?? nginx.signalCode) !== null) throw new Error('nginx ended right after its start.')
    await pause(20)
  }
  return { url, pid: nginx.pid, stop: async () => nginx.kill() && once(nginx, 'exit') }
}

/** Sends requests with wrk. Returns their number, their rate per second, and latencies in milliseconds. @throws Error if any has failed */
export async function runWrk(
  folder: string,
  { url, headers = [] }: HttpLoadTarget,
  load: HttpWorkload,
  seconds: number
) {
  const script = join(folder, 'wrk.lua')
  await writeFile(
    script,
    `wrk.method = "${load.verb}"
    ${load.body === undefined ? '' : `wrk.body = [[${load.body}]]; wrk.headers["Content-Type"] = "application/json"`}
    function done(all, latency)
      local failed = all.errors.connect + all.errors.read + all.errors.write + all.errors.status
      print("result", failed, all.requests, all.duration, latency:percentile(50), latency:percentile(99))
    end`
  )
  const options = ['-t1', `-c${load.inFlight}`, `-d${seconds}`, '-s', script, ...headers.flatMap(each => ['-H', each])]
  const { stdout } = await run('wrk', [...options, url + load.path])
  const [failed, calls = 0, micros = 0, p50 = 0, p99 = 0] = stdout.split('result\t')[1]?.split('\t').map(Number) ?? []
  if (failed !== 0) throw new Error(`wrk reports failed requests:\n${stdout}`)
  return { calls, throughput: (calls * 1e6) / micros, p50: p50 / 1000, p99: p99 / 1000 }
}

/** Downloads a body with curl, and returns the megabytes per second. @throws Error unless the body has this size */
export async function measureDownloadSpeed(url: string, bytes: number): Promise<number> {
  const options = ['-fsS', '--noproxy', '*', '-o', '/dev/null', '-w', '%{size_download} %{speed_download}']
  const [received, speed = 0] = (await run('curl', [...options, url])).stdout.split(' ').map(Number)
  if (received !== bytes) throw new Error(`curl received ${received} of ${bytes} bytes.`)
  return speed / 1e6
}
