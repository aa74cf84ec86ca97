// A name server for LD_PRELOAD. It finds "127.0.0.1.invalid" at 127.0.0.1 after 2.5 s, and never asks a real one.
#include <dlfcn.h>
#include <netdb.h>

#include <chrono>
#include <string>
#include <thread>

extern "C" int getaddrinfo(const char* name, const char* service, const addrinfo* hints, addrinfo** found) {
  std::string host = name ? name : "";
  if (host.ends_with(".invalid")) {
    host.erase(host.rfind('.'));
    std::this_thread::sleep_for(std::chrono::milliseconds(2500));
  }
  addrinfo numeric = hints ? *hints : addrinfo{};
  numeric.ai_flags = AI_NUMERICHOST;
  const auto original = reinterpret_cast<decltype(&getaddrinfo)>(::dlsym(RTLD_NEXT, "getaddrinfo"));
  return original(host.c_str(), service, &numeric, found);
}
