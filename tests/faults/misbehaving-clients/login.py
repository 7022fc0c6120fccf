"""How a client of the test proves who it is."""

import base64
import ssl
from dataclasses import dataclass

from cluster import Cluster


@dataclass(frozen=True)
class Login:
    """Without the production configuration, all fields are empty."""

    tls: ssl.SSLContext | None = None
    user: str = ""
    password: str = ""
    token: str = ""

    @staticmethod
    def of_new_user(cluster: Cluster, user: str) -> Login:
        """The user gets the role root, so that the member refuses none of its calls."""
        if not cluster.production:
            return Login()
        password = "secret"
        cluster.ctl("user", "add", f"{user}:{password}")
        cluster.ctl("user", "grant-role", user, "root")
        token = cluster.call(0, "auth/authenticate", name=user, password=password)["token"]
        return Login(cluster.production.gateway_tls, user, password, token)

    def http_headers(self, path: str) -> dict[str, str]:
        if not self.user:
            return {}
        if path.startswith("/v2/"):
            return {"Authorization": "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()}
        return {"Authorization": self.token}
