resource "ten_bundle" "wiki" {
  source_dir = "${path.module}/wiki"
  ignore     = ["*.log", ".env"]
}

# A changed file makes a new digest. The apply waits for its rollout, and fails if that goes back.
resource "ten_service" "wiki" {
  name    = "wiki"
  bundle  = ten_bundle.wiki.digest
  command = "python3 -m http.server {port}"
  health  = "/"
  rollout = { trial = "30s", lazy = true }

  jobs = {
    usage = { command = "du -sh $TENEMENT_DATA_DIR", schedule = "0 3 * * *" }
  }
}
