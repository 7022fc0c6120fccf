// Debian's nginx in front of a console, with the least that people write.

import { createHash } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { eventually, freePort, scratch, spawnChild } from "./cluster.js";

const ROOT = resolve(process.env.QUORATE_CONSOLE_PACKAGES, "../nginx");

/** Chromium takes it for 127.0.0.1, but treats it as it treats other machines. */
export const PROXY_HOST = "console.test";

/** `/bare/` has only `proxy_pass`. `/etcd/` has Debian's `proxy_params`, and asks for the user `door` with the password `open`. */
export async function startNginx(member) {
  const [folder, port] = [join(scratch, "nginx"), freePort()];
  mkdirSync(folder);
  writeFileSync(join(folder, "users"), `door:{SHA}${createHash("sha1").update("open").digest("base64")}\n`);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${folder};`);
  writeFileSync(
    join(folder, "nginx.conf"),
    `daemon off; master_process off; pid ${folder}/pid; events {}
    http {
      access_log off; ${temporary.join(" ")}
      server {
        listen 127.0.0.1:${port};
        location /bare/ { proxy_pass ${member.console}/; }
        location /slashes { proxy_pass ${member.console}/; }
        location /rewritten { rewrite ^/rewritten/?(.*) /$1 break; proxy_pass ${member.console}; }
        location /expiring/ {
          if ($cookie_expired) { return 302 /sign-in; }
          proxy_pass ${member.console}/;
        }
        location /etcd/ {
          proxy_pass ${member.console}/;
          include ${ROOT}/etc/nginx/proxy_params;
          auth_basic "etcd";
          auth_basic_user_file ${folder}/users;
        }
      }
    }`,
  );
  const child = spawnChild(join(ROOT, "usr/sbin/nginx"), ["-e", join(folder, "log"), "-c", join(folder, "nginx.conf")], { stdio: "inherit" });
  await eventually(() => fetch(`http://127.0.0.1:${port}/bare/`).then((response) => response.text()));
  return { origin: `http://${PROXY_HOST}:${port}`, stop: () => child.kill("SIGKILL") };
}
