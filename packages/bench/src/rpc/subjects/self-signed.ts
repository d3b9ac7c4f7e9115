import { execFileSync } from 'node:child_process'

export interface SelfSignedCertificate {
  /** The certificate. Like the private key, it is in PEM format. */
  readonly certificate: string
  readonly privateKey: string
}

/** Creates a self-signed certificate (P-256) for each run, so that the repository needs no stored key. It needs `openssl`. */
export function createSelfSignedCertificate({ hostName }: { readonly hostName: string }): SelfSignedCertificate {
  const args = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -keyout -'.split(' ')
  const names = ['-subj', `/CN=${hostName}`, '-addext', `subjectAltName=DNS:${hostName}`]
  const pem = execFileSync('openssl', [...args, ...names], { encoding: 'utf8', stdio: 'pipe' })
  const [privateKey = '', certificate = ''] = pem.split(/(?=-----BEGIN CERTIFICATE)/)
  return { certificate, privateKey }
}
